//! Reports fields that are lost between this node and a peer with another build. There are two cases: a command has a
//! field that this build ignores, or a field of a command or an answer has another name in the peer's build.
//!
//! The call is not refused. A node cannot tell which of two builds is newer, so a field that this build has removed
//! looks like one that the peer has added.
//!
//! An unknown variant is not reported, since `#[serde(other)]` is meant for the variants of a newer peer.

use std::any::TypeId;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};

use catga_core::{Format, Request, Reread};
use catga_journal::RecordedOutcome;

use super::field_probe::{IgnoredField, Reader, ignored_field};
use crate::FindingCode;
use crate::base::context::NodeContext;
use crate::command::schemas::CommandSchemas;

/// A hash of this node's executable and the type `M`; zero if the host does not know its build.
///
/// Two nodes with the same hash have the same type, so their payloads of `M` need no check.
pub(crate) fn build_of<M: Request>(node: &NodeContext) -> u64 {
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    node.host.build_id().map_or(0, |build| hasher.hash_one((build, TypeId::of::<M>())))
}

/// Reports a field that this build ignores in a command `M` that a peer has sent.
pub(crate) fn check_command<M: Request>(node: &NodeContext, payload: &[u8]) {
    check_input(node, M::NAME, Reread::of::<M::Format, M>, M::Format::digest, payload);
}

/// Reports a field that this build ignores in a command that is about to run. Another build may have encoded `payload`.
pub(crate) fn check_input(
    node: &NodeContext,
    command: &str,
    reader: Reader,
    digest: fn(&[u8]) -> u64,
    payload: &[u8],
) {
    let Some(IgnoredField { name: ignored, missing }) = ignored_field(reader, digest, payload)
    else {
        return;
    };
    if let Some(missing) = missing {
        report_renamed(node, command, "input", &ignored, &missing);
        return;
    }

    let message = format!(
        "`{command}` from another release has a value in the field `{ignored}`, and this release runs it without \
         that value; if the field is new, check what the command has done, and upgrade this node; if it was \
         removed, keep it with `#[serde(default, skip_serializing)]`, or raise the `version`"
    );
    node.findings.warn(FindingCode::FieldIgnored.finding(message).with("command", command));
}

/// Reports a renamed field in an answer to `M` that a peer may have encoded. An answer that a past schema decodes is
/// not checked.
pub(crate) fn check_answer<M: Request>(node: &NodeContext, outcome: &RecordedOutcome) {
    let reader: Reader = if outcome.refused {
        Reread::of::<M::Format, M::Error>
    } else {
        Reread::of::<M::Format, M::Reply>
    };
    check_outcome(node, M::NAME, &CommandSchemas::of::<M>(), reader, outcome);
}

/// The part of [`check_answer`] that is not generic.
fn check_outcome(
    node: &NodeContext,
    command: &str,
    schemas: &CommandSchemas,
    reader: Reader,
    outcome: &RecordedOutcome,
) {
    let reply_since = outcome.version.map_or(0, |version| version.reply_since);
    let handler_version = outcome.version.map_or(1, |version| version.handler);
    // Skip the check if the peer wrote the reply with a newer schema, or with one that this build declares as past. The
    // program has then declared the change, so the fields are expected to differ.
    if reply_since > schemas.version || (schemas.reply.has_past)(handler_version) {
        return;
    }

    // An ignored field alone is not reported for an answer: the peer may simply have added it.
    let found = ignored_field(reader, schemas.digest, &outcome.payload);
    if let Some(IgnoredField { name: ignored, missing: Some(missing) }) = found {
        let part = if outcome.refused { "rejection" } else { "reply" };
        report_renamed(node, command, part, &ignored, &missing);
    }
}

/// Warns that the field `ignored` may be another name of the field `missing`. `part` is the input, the reply or the
/// rejection of `command`.
fn report_renamed(node: &NodeContext, command: &str, part: &str, ignored: &str, missing: &str) {
    let message = format!(
        "the {part} of `{command}` from another release has the field `{ignored}`, which this release ignores, and \
         lacks `{missing}`; if it was renamed, its value was lost: keep the former name with `#[serde(rename = …)]`, \
         or raise the `version`"
    );
    let finding = FindingCode::FieldInDoubt.finding(message).with("command", command);
    node.findings.warn(finding.with("part", part));
}
