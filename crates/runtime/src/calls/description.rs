//! The reply to the query `catga.contract`, in which a callee describes its exports and the origin of its journal.
//!
//! A caller compares the description with its import, and so finds a missing message or a restored callee before a call
//! fails. The reply is always JSON.

use serde::{Deserialize, Serialize};

use super::Link;
use crate::base::placement::ShardIdentity;

/// The name of the query.
pub(crate) const NAME: &str = catga_calls::Roster::CONTRACT;

/// The oldest schema of a message is found by trying each number below its current version. That search is skipped for
/// a version above this limit. Such a version is probably a date like 20260101, so the search would take too long.
const VERSIONS_SEARCHED: u32 = 1024;

/// What a callee says about itself to one caller.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Description {
    pub(crate) messages: Vec<MessageDescription>,
    pub(crate) events: Vec<EventDescription>,
    /// True if the caller may decrypt personal data, and read erasures.
    pub(crate) people: bool,
    /// How far the answering node has applied its journal.
    pub(crate) position: catga_vocabulary::Position,
    /// False for a journal in memory, which has a new incarnation after each start.
    pub(crate) durable: bool,
    /// For each restore in the history of the callee's journal, oldest first, the position of the backup that was
    /// restored.
    pub(crate) restored_from: Vec<catga_vocabulary::Position>,
    /// Retention may have removed the callee's events up to this offset, but no later ones.
    pub(crate) forgotten_upto: u64,
    /// For each module that has moved out of the callee, the position at which its open work items were marked as
    /// moving. The backup for that move was made at a later position.
    pub(crate) handed_over: Vec<catga_vocabulary::Position>,
    /// The callee's `limits.deadline`.
    pub(crate) deadline_ms: u64,
    /// If the move of a module was undone in the callee's journal, the incarnation that began the move.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) taken_back: Option<u64>,
    /// Set if the callee and the caller were once one application: the caller's incarnation as the callee knows it, or
    /// zero if the callee knows none yet.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) parted_from: Option<u64>,
    /// Which shard the callee is, if it is one.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) shard: Option<ShardIdentity>,
    /// Set if caller and callee are shards of one program: the caller's name, and its incarnation as the callee knows
    /// it.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) journal_of_caller: Option<(String, u64)>,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct MessageDescription {
    pub(crate) name: String,
    /// `command` or `query`.
    pub(crate) kind: String,
    pub(crate) version: u32,
    /// The lowest version of the message that a caller may use. The callee can still decode a request of that version,
    /// and such a caller can decode the current reply.
    pub(crate) oldest_version: u32,
    pub(crate) format: String,
}

#[derive(Clone, Debug, PartialEq, Serialize, Deserialize)]
pub(crate) struct EventDescription {
    /// The current name, and then the former ones.
    pub(crate) names: Vec<String>,
    pub(crate) version: u32,
}

impl MessageDescription {
    pub(crate) fn of<M: catga_vocabulary::Request>() -> Self {
        use catga_vocabulary::{Format, Kind};
        let since = crate::command::schemas::reply_since::<M>().max(1);
        let oldest_version = if M::VERSION <= VERSIONS_SEARCHED {
            let has_schema = |version: &u32| M::past_command(*version).is_some();
            (since..M::VERSION).find(has_schema).unwrap_or(M::VERSION)
        } else {
            since
        };
        Self {
            name: M::NAME.to_owned(),
            kind: M::Kind::WORD.to_owned(),
            version: M::VERSION,
            oldest_version,
            format: M::Format::NAME.to_owned(),
        }
    }
}

impl Description {
    /// Compares `own`, the caller's definition of a message, with the callee's exports. Returns why the callee cannot
    /// answer that message, or `None` if it can.
    pub(crate) fn mismatch(&self, own: &MessageDescription) -> Option<String> {
        let MessageDescription { name, version, .. } = own;
        let Some(other) = self.messages.iter().find(|message| message.name == *name) else {
            return Some(format!("it does not export `{name}` to this application"));
        };
        let oldest = other.oldest_version;
        let newest = other.version;
        if other.kind != own.kind || other.format != own.format {
            return Some(format!("its `{name}` is a {} in {}", other.kind, other.format));
        }
        (!(oldest..=newest).contains(version)).then(|| {
            format!("it takes `{name}` in the versions {oldest} to {newest}, and this release has {version}")
        })
    }

    /// Returns an explanation if the callee is not the shard that `link` expects, as when two addresses were swapped.
    pub(crate) fn shard_mismatch(&self, link: &Link) -> Option<String> {
        let expected = link.shard.as_ref().map(|shard| shard.placement.identity(shard.number))?;
        let found = match &self.shard {
            Some(found) if *found == expected => return None,
            Some(found) => found.to_string(),
            None => "no shard".to_owned(),
        };
        Some(format!("`{}` is {found}, and this release takes it for {expected}", link.application))
    }

    /// The offset up to which the callee's journal still has the same history as its former `incarnation`.
    ///
    /// Each restore discards the history after its backup. For example, after a restore to offset 900 and another to
    /// offset 700, the result is 700.
    pub(crate) fn common_offset(&self, incarnation: u64) -> u64 {
        let restores = &self.restored_from;
        let first = restores.iter().position(|backup| backup.incarnation == incarnation);
        // Consider the first restore from a backup of `incarnation`, and all later restores. If there is no such
        // restore, use only the last one: its backup comes from an ancestor of both incarnations. A new journal has no
        // restores, so the result is zero.
        let since = first.unwrap_or(restores.len().saturating_sub(1));
        restores[since..].iter().map(|backup| backup.offset.0).min().unwrap_or_default()
    }
}
