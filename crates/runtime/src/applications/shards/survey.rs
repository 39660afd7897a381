//! Finds the streams of a history that a shard would refuse, so that a release is checked before it runs.
//!
//! The start cannot do that: the builder does not know all aggregates, and it checks only a sample of stored names.

use std::collections::{BTreeMap, BTreeSet};

use catga_vocabulary::RecordedEvent;

use super::Shards;
use super::parts::{KeyOfStream, Kind, Part};
use crate::base::copied_streams::CURSOR_CATEGORY;

/// Compares the history of one shard with the declarations of the program.
#[derive(Debug)]
pub struct ShardSurvey<'a> {
    shards: &'a Shards,
    /// The aggregates and unique indexes, each with the shards to which the keys of its streams belong. That set is
    /// empty unless a key places the part, and has `None` for a key without a shard.
    owners: BTreeMap<(Kind, String), BTreeSet<Option<usize>>>,
}

impl<'a> ShardSurvey<'a> {
    /// Begins a survey without events.
    pub fn new(shards: &'a Shards) -> Self {
        Self { shards, owners: BTreeMap::new() }
    }

    /// Adds the events of one effect.
    pub fn add(&mut self, events: &[RecordedEvent]) {
        // Each shard has its own copies of other applications' events, which need no declaration.
        if events.iter().any(|event| event.meta.stream.category() == CURSOR_CATEGORY) {
            return;
        }
        for stream in events.iter().filter_map(|event| KeyOfStream::new(event.meta.stream.as_str()))
        {
            let part = stream.part();
            let owners = self.owners.entry((part.kind, part.name.to_owned())).or_default();
            let sharded = self.shards.sharded(part);
            if let Some(key) = sharded.and_then(|sharded| sharded.shard_key(&stream.key)) {
                owners.insert(self.shards.placement.number_of(&key));
            }
        }
    }

    /// One text for each aggregate or unique index that is undeclared, or whose streams cannot all be on one shard.
    pub fn refusals(&self) -> Vec<String> {
        let mut refusals = Vec::new();
        for ((kind, name), owners) in &self.owners {
            let part = Part { kind: *kind, name };
            if self.shards.sharded(part).is_none() {
                refusals.push(part.advice());
            } else if owners.len() > 1 || owners.contains(&None) {
                refusals.push(format!(
                    "{} in this journal belongs to another shard, or to none. If this journal is one of these shards \
                     already, declare `Sharded::ByFirstPart` if its messages have the first part of its key, or else \
                     `Sharded::PerShard`",
                    part.describe()
                ));
            }
        }
        refusals
    }
}
