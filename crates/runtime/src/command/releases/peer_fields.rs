//! Reports a field of a command that this build ignores, and a field of an answer that a peer names otherwise.
//!
//! The call is not refused: builds have no order, so a removed field and an added one look the same. The name of an
//! unknown variant is not reported: `#[serde(other)]` is meant for those of a newer peer.

use std::any::TypeId;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use catga_core::{Format, Request, Reread};
use catga_journal::RecordedOutcome;

use super::field_probe::{Reader, ignored_and_missing};
use crate::FindingCode;
use crate::base::context::NodeContext;
use crate::command::schemas::CommandSchemas;

/// Equal on nodes that run one executable with the same type `M`, which need no comparison. Zero if unknown.
pub(crate) fn build_of<M: Request>(node: &NodeContext) -> u64 {
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    node.host.build_id().map_or(0, |build| hasher.hash_one((build, TypeId::of::<M>())))
}

/// Compares a command that a peer has sent.
pub(crate) fn check_command<M: Request>(node: &NodeContext, payload: &[u8]) {
    check_input(node, M::NAME, Reread::of::<M::Format, M>, M::Format::digest, payload);
}

/// Compares a command that is about to run, and that another build may have encoded.
pub(crate) fn check_input(
    node: &NodeContext,
    command: &str,
    reader: Reader,
    digest: fn(&[u8]) -> u64,
    payload: &[u8],
) {
    let Some((ignored, missing)) = ignored_and_missing(reader, digest, payload) else { return };
    if let Some(missing) = missing {
        return report_renamed(node, (command, "input"), &ignored, &missing);
    }
    let message = format!(
        "`{command}` from another release has a value in the field `{ignored}`, and this release runs it without \
         that value; if the field is new, check what the command has done, and upgrade this node; if it was \
         removed, keep it with `#[serde(default, skip_serializing)]`, or raise the `version`"
    );
    node.findings.warn(FindingCode::FieldIgnored.finding(message).with("command", command));
}

/// Compares an answer that a peer may have written, unless a past schema reads it.
pub(crate) fn check_answer<M: Request>(node: &NodeContext, outcome: &RecordedOutcome) {
    let (part, reader): (_, Reader) = match outcome.refused {
        true => ("rejection", Reread::of::<M::Format, M::Error>),
        false => ("reply", Reread::of::<M::Format, M::Reply>),
    };
    check_part(node, (M::NAME, part), &CommandSchemas::of::<M>(), reader, outcome);
}

fn check_part(
    node: &NodeContext,
    part: (&str, &str),
    schemas: &CommandSchemas,
    reader: Reader,
    outcome: &RecordedOutcome,
) {
    let (since, handler) = outcome.version.map_or((0, 1), |it| (it.reply_since, it.handler));
    if since <= schemas.version
        && !(schemas.reply.has_past)(handler)
        && let Some((ignored, Some(missing))) =
            ignored_and_missing(reader, schemas.digest, &outcome.payload)
    {
        report_renamed(node, part, &ignored, &missing);
    }
}

fn report_renamed(node: &NodeContext, (command, part): (&str, &str), ignored: &str, missing: &str) {
    let message = format!(
        "the {part} of `{command}` from another release has the field `{ignored}`, which this release ignores, and \
         lacks `{missing}`; if it was renamed, its value was lost: keep the former name with `#[serde(rename = …)]`, \
         or raise the `version`"
    );
    let finding = FindingCode::FieldInDoubt.finding(message).with("command", command);
    node.findings.warn(finding.with("part", part));
}
