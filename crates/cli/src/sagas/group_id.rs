//! The id of a row of `sagas groups`. With `--key` it includes that prefix, so that a repair reaches no other saga.

use catga_operator_api::sagas::SagaGroups;
use percent_encoding::percent_decode_str;

use crate::node::Reply;
use crate::operator::encoded;

/// Appends `prefix` to the id of each group.
pub(super) fn narrow(found: &mut Reply<SagaGroups>, prefix: &str) -> serde_json::Result<()> {
    let mut narrowed = found.sent("groups").to_vec();
    for (group, json) in found.groups.iter().zip(&mut narrowed) {
        json["id"] = format!("{}:{}", group.id, encoded(prefix)).into();
    }
    found.set("groups", narrowed.into())
}

/// Returns the id that the node knows, and the prefix of the keys.
pub(super) fn split(id: &str) -> (&str, Option<String>) {
    match id.trim().split_once(':') {
        Some((id, prefix)) => (id, Some(percent_decode_str(prefix).decode_utf8_lossy().into())),
        None => (id, None),
    }
}
