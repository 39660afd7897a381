//! The reply to the query `catga.contract`: what an application exports to its caller. It is always JSON.

use serde::{Deserialize, Serialize};

use super::Link;
use crate::base::placement::ShardIdentity;

/// The name of the query.
pub(crate) const NAME: &str = catga_calls::Roster::CONTRACT;

/// A higher version may be a date, whose past schemas no search finds.
const VERSIONS_SEARCHED: u32 = 1024;

#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
#[serde(rename_all = "camelCase")]
pub(crate) struct Description {
    pub(crate) messages: Vec<MessageDescription>,
    pub(crate) events: Vec<EventDescription>,
    /// True if the caller may decrypt personal data, and read erasures.
    pub(crate) people: bool,
    /// The position of the node that has answered.
    pub(crate) position: catga_core::Position,
    /// False for a journal in memory, which has a new incarnation after each start.
    pub(crate) durable: bool,
    /// For each restore, oldest first, the position of its backup.
    pub(crate) restored_from: Vec<catga_core::Position>,
    /// No later event is forgotten.
    pub(crate) forgotten_upto: u64,
    /// For each module that it has handed over, the position that the backup exceeds. None from an earlier build.
    pub(crate) handed_over: Option<Vec<catga_core::Position>>,
    /// Its `limits.deadline`; zero from an earlier build.
    #[serde(default)]
    pub(crate) deadline_ms: u64,
    /// The incarnation whose hand-over was undone in this journal.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) taken_back: Option<u64>,
    /// Set if this application and its caller were one: the incarnation that it knows of the caller, or zero.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) parted_from: Option<u64>,
    #[serde(skip_serializing_if = "Option::is_none")]
    pub(crate) shard: Option<ShardIdentity>,
    /// For another shard: its name, and the incarnation that this one knows of it.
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
    /// The lowest version that has a past schema, and can read the current reply.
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
    pub(crate) fn of<M: catga_core::Request>() -> Self {
        use catga_core::{Format, Kind};
        let since = crate::command::schemas::reply_since::<M>().max(1);
        let oldest_version = match M::VERSION {
            ..=VERSIONS_SEARCHED => {
                (since..M::VERSION).find(|it| M::past_command(*it).is_some()).unwrap_or(M::VERSION)
            }
            _ => since,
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
    /// Why this export cannot answer a caller that has the message `own`.
    pub(crate) fn mismatch(&self, own: &MessageDescription) -> Option<String> {
        let MessageDescription { name, version, .. } = own;
        let Some(other) = self.messages.iter().find(|it| it.name == *name) else {
            return Some(format!("it does not export `{name}` to this application"));
        };
        let oldest = other.oldest_version;
        let newest = other.version;
        if (&other.kind, &other.format) != (&own.kind, &own.format) {
            return Some(format!("its `{name}` is a {} in {}", other.kind, other.format));
        }
        (!(oldest..=newest).contains(version)).then(|| {
            format!("it takes `{name}` in the versions {oldest} to {newest}, and this release has {version}")
        })
    }

    /// How this application differs from the shard that `link` is meant for.
    pub(crate) fn shard_mismatch(&self, link: &Link) -> Option<String> {
        let expected = link.shard.as_ref().map(|it| it.placement.identity(it.number))?;
        let found = match &self.shard {
            Some(found) if *found == expected => return None,
            Some(found) => found.to_string(),
            None => "no shard".to_owned(),
        };
        Some(format!("`{}` is {found}, and this release takes it for {expected}", link.application))
    }

    /// The last offset that this journal has in common with its former `incarnation`.
    pub(crate) fn common_offset(&self, incarnation: u64) -> u64 {
        let first = self.restored_from.iter().position(|it| it.incarnation == incarnation);
        // Otherwise the last backup is of an ancestor of both, or the journal is a new one.
        let since = first.unwrap_or(self.restored_from.len().saturating_sub(1));
        self.restored_from[since..].iter().map(|it| it.offset.0).min().unwrap_or_default()
    }
}
