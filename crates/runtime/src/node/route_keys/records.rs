//! Reads and writes the records of routes. None of them ever changes its value.
//!
//! | key below `catga.agenda/route/` | value |
//! |---|---|
//! | `HASH/COMMAND` | the command in whose scope `COMMAND` has its keys at that route; empty for its own |
//! | `HASH` | empty. It is written with each record of the route, so that two commands cannot both be the first |
//! | `served/ID` | a [`ServedSet`], as JSON |

use std::collections::BTreeSet;
use std::sync::Arc;

use bytes::Bytes;
use catga_journal::Journal;
use catga_vocabulary::{Fault, Offset, StreamName, payload_hash};
use serde::{Deserialize, Serialize};

use crate::command::commit::Writes;

pub(super) const PREFIX: &str = "catga.agenda/route/";

/// How many records one read of the journal returns at most.
const PAGE_LEN: usize = 256;

/// All records of routes.
#[derive(Debug, Default)]
pub(super) struct StoredRoutes {
    pub(super) records: Vec<RouteRecord>,
    pub(super) sets: Vec<ServedSet>,
}

/// The record of one command at one route.
#[derive(Debug)]
pub(super) struct RouteRecord {
    pub(super) route: u64,
    pub(super) command: Arc<str>,
    pub(super) scope: Arc<str>,
    pub(super) offset: Offset,
}

/// What one node has served side by side.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct ServedSet {
    /// The titles of its routers.
    pub(super) titles: BTreeSet<String>,
    /// The commands of their routes.
    pub(super) commands: BTreeSet<String>,
}

impl StoredRoutes {
    pub(super) async fn read(journal: &dyn Journal) -> Result<Self, Fault> {
        let mut stored = Self::default();
        // A `Journal` without a time cannot read ranges of records either.
        let mut next = journal.time_ms().is_some().then(|| PREFIX.to_owned());
        while let Some(from) = next {
            let page = journal.records(PREFIX, &from, PAGE_LEN).await?;
            for (key, head) in &page.records {
                match key.as_str().strip_prefix(PREFIX).and_then(|rest| rest.split_once('/')) {
                    Some(("served", _id)) => {
                        stored.sets.extend(serde_json::from_slice::<ServedSet>(&head.value).ok());
                    }
                    Some((route, command)) => {
                        let record = RouteRecord::of(route, command, &head.value, head.offset);
                        stored.records.extend(record);
                    }
                    None => {}
                }
            }
            next = page.next;
        }
        Ok(stored)
    }

    /// The record of `command` at `route`.
    pub(super) fn of(&self, route: u64, command: &str) -> Option<&RouteRecord> {
        self.records.iter().find(|record| record.route == route && *record.command == *command)
    }

    /// True if `command`, which a node serves in `own`, may stand in for `other`. That is so if another release of the
    /// program has served `other`, and no release has served both.
    pub(super) fn may_replace(&self, own: &ServedSet, command: &str, other: &str) -> bool {
        let with_other =
            || self.sets.iter().chain([own]).filter(|set| set.commands.contains(other));
        own.commands.contains(command)
            && with_other().any(|set| set.is_of_same_program(own))
            && !with_other().any(|set| set.commands.contains(command))
    }
}

impl RouteRecord {
    fn of(route: &str, command: &str, value: &[u8], offset: Offset) -> Option<Self> {
        let scope = str::from_utf8(value).ok()?;
        Some(Self {
            route: u64::from_str_radix(route, 16).ok()?,
            command: command.into(),
            scope: if scope.is_empty() { command } else { scope }.into(),
            offset,
        })
    }

    /// The names under which the command may have keys or sagas.
    pub(super) fn names(&self) -> [Arc<str>; 2] {
        [Arc::clone(&self.command), Arc::clone(&self.scope)]
    }
}

impl ServedSet {
    /// Different programs may share a journal, and their keys stay apart.
    fn is_of_same_program(&self, other: &Self) -> bool {
        !self.titles.is_disjoint(&other.titles) || !self.commands.is_disjoint(&other.commands)
    }

    pub(super) fn add_to(&self, writes: &mut Writes) {
        let json = serde_json::to_vec(self).expect("a set has only lists of texts");
        let key = format!("{PREFIX}served/{:016x}", payload_hash(&json));
        writes.put(StreamName::from_stored(key), Bytes::from(json));
    }
}
