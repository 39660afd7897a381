//! Reports a field of a command or an answer that has another name on the node that has sent it.
//!
//! The call is not refused, since a removed field and an added one look the same. An unknown variant is not reported:
//! `#[serde(other)]` is meant for those of a newer peer.

use std::any::TypeId;
use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::panic::catch_unwind;

use catga_core::{Format, Request, Reread};
use catga_journal::RecordedOutcome;

use super::field_probe::{Reader, ignored_and_missing};
use crate::Finding;
use crate::base::context::NodeContext;
use crate::base::incidents;

/// Equal on nodes that run one executable with the same type `M`, which need no comparison. Zero if unknown.
pub(crate) fn build_of<M: Request>(node: &NodeContext) -> u64 {
    let hasher = BuildHasherDefault::<DefaultHasher>::default();
    node.host.build_id().map_or(0, |build| hasher.hash_one((build, TypeId::of::<M>())))
}

/// Compares a command that a peer has sent.
pub(crate) fn check_command<M: Request>(node: &NodeContext, payload: &[u8]) {
    check(node, (M::NAME, "input"), Reread::of::<M::Format, M>, M::Format::digest, payload);
}

/// Compares an answer that a peer may have written, unless a past schema reads it.
pub(crate) fn check_answer<M: Request>(node: &NodeContext, outcome: &RecordedOutcome) {
    let (part, reader): (_, Reader) = match outcome.refused {
        true => ("rejection", Reread::of::<M::Format, M::Error>),
        false => ("reply", Reread::of::<M::Format, M::Reply>),
    };
    let is_direct = match outcome.version {
        Some(it) => it.reply_since <= M::VERSION && M::past_reply(it.handler).is_none(),
        None => M::past_reply(1).is_none(),
    };
    if is_direct {
        check(node, (M::NAME, part), reader, M::Format::digest, &outcome.payload);
    }
}

fn check(
    node: &NodeContext,
    (command, part): (&str, &str),
    reader: Reader,
    digest: fn(&[u8]) -> u64,
    payload: &[u8],
) {
    // Whoever uses the payload reports an error or a panic.
    let found = catch_unwind(|| {
        // The digest ignores the order of maps and sets.
        let differs = |it: &Reread| it.bytes != payload && digest(&it.bytes) != digest(payload);
        ignored_and_missing(reader, payload, &reader(payload).ok().filter(differs)?)
    });
    let Ok(Some((ignored, missing))) = found else { return };
    let message = format!(
        "the {part} of `{command}` from another node has the field `{ignored}`, which this release ignores, and lacks \
         `{missing}`; if it was renamed, its value was lost: keep the former name with `#[serde(rename = …)]`, or \
         raise the `version`"
    );
    let finding = Finding::new("field-in-doubt", message).with("command", command);
    incidents::warn(node, finding.with("part", part));
}
