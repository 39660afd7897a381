//! Tells an inbox whether a message without a version may have been written for another version of its command.
//!
//! Suppose that version 2 of `charge` counts cents, and version 1 euros. A node of version 1 has no past schema that
//! would warn it, so it would charge a row of 500 cents as 500 euros. The release with version 2 therefore lists that
//! version in its record, before any of its handlers runs.

use futures_util::FutureExt;
use serde::{Deserialize, Serialize};

use super::{EntryKind, JournalCatalog};

/// A command above version 1 that an inbox of a release decodes.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct InboxVersion {
    pub(crate) inbox: String,
    pub(crate) command: String,
    pub(crate) version: u32,
    /// The version that the program has declared for the messages that name none.
    pub(crate) assumed: Option<u32>,
}

impl JournalCatalog {
    /// A version other than `own` that a message of `command` in `inbox` may have, if the message names none.
    pub(crate) fn other_version(&self, inbox: &str, command: &str, own: u32) -> Option<u32> {
        if self.is_stale() {
            // A journal with a local replica reads its records at once. After an error, the next message tries again.
            let _ = self.refresh().now_or_never();
        }
        let state = self.state.lock();
        let mut listed = state.stored.releases.iter().rev().flat_map(|release| &release.inboxes);
        let last_other = listed
            .find(|other| other.inbox == inbox && other.command == command && other.version != own);
        if let Some(other) = last_other {
            return (other.assumed != Some(own)).then_some(other.version);
        }
        if own == 1 {
            return None;
        }

        // No release lists version 1, but its answers have entries.
        let entries = state.stored.entries.iter();
        let answers =
            entries.filter(|entry| entry.kind != EntryKind::Event && entry.name == command);
        answers.map(|entry| entry.version).find(|version| *version < own)
    }
}
