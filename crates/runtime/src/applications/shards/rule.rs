//! Applies the one rule of shards: each [part](super::parts) of a program is placed by a key, or declared as one for
//! each shard.
//!
//! | the part is                 | on the shard of its key | on another shard |
//! |-----------------------------|-------------------------|------------------|
//! | placed by a key             | admitted                | `wrong-shard`    |
//! | one for each shard          | admitted                | admitted         |
//! | undeclared                  | `wrong-shard`           | `wrong-shard`    |
//!
//! The builder knows some parts, such as singletons, so the start fails for those. It cannot know which streams a
//! handler loads or which tags it requires, so those are refused at each use. A single shard refuses the same parts, so
//! a program that passes its tests on one shard lacks no declaration on four.

use std::sync::{Arc, OnceLock};

use catga_host::BoxFuture;
use catga_journal::Journal;
use catga_vocabulary::{
    Condition, Fault, FaultCode, IdCheck, IndexName, Staged, StagedSend, StreamKey, StreamName, Tag,
};

use super::parts::{KeyOfStream, Kind, Part};
use super::{Sharded, Shards};
use crate::base::placement::HashedShard;
use crate::base::shard_rule::{OwnIds, ShardRule};
use crate::command::commit::Writes;
use crate::command::stored::{encode, read};

/// The key of the record that a journal has if its sagas and subscribers draw their [own ids](OwnIds).
const OWN_IDS: &str = "catga.agenda/own-ids";

/// The rule, as it applies on one shard.
pub(crate) struct Rule {
    shards: Shards,
    /// The index of this shard in the list of `shards`.
    number: usize,
    /// The record [`OWN_IDS`], once it has been found. It never changes.
    own_ids: OnceLock<OwnIds>,
}

impl Rule {
    pub(crate) fn new(shards: Shards, number: usize) -> Self {
        Self { shards, number, own_ids: OnceLock::new() }
    }

    /// Admits the streams of `category`, which the builder knows from their events.
    pub(crate) fn admit_category(&self, category: &str) -> Result<(), Fault> {
        let stream = StreamName::new(category, "");
        if stream.category().starts_with("catga.") {
            return Ok(());
        }
        self.require_declaration(Part { kind: Kind::Stream, name: stream.category() })
    }

    /// Admits a unique or a blind index of the builder.
    pub(crate) fn admit_index(&self, index: IndexName) -> Result<(), Fault> {
        self.require_declaration(Part::of_index(index))
    }

    /// Admits the index `CATEGORY.METHOD` of an aggregate.
    pub(crate) fn admit_list(&self, name: &str) -> Result<(), Fault> {
        self.require_declaration(Part { kind: Kind::List, name })
    }

    /// Admits the projection `name`. Those of Catga itself are about their own journal.
    pub(crate) fn admit_projection(&self, name: &str) -> Result<(), Fault> {
        if name.starts_with("catga.") {
            return Ok(());
        }
        self.require_declaration(Part { kind: Kind::Projection, name })
    }

    pub(crate) fn admit_table(&self, name: &str) -> Result<(), Fault> {
        self.require_declaration(Part { kind: Kind::Table, name })
    }

    /// True if this shard runs the singleton `name`. Fails if it is undeclared, or if no shard would run it.
    pub(crate) fn runs_singleton(&self, name: &str) -> Result<bool, Fault> {
        let (declared_name, key) = self.shards.declared_name_and_rest(Kind::Lease, name);
        let part = Part { kind: Kind::Lease, name: declared_name };
        let Some(sharded) = self.shards.sharded(part) else {
            let message = format!(
                "the singleton `{name}` would run on each shard. To run it once, add `.singleton({name:?}, \
                 Sharded::ByKey)` to the `Shards`. If one on each shard is meant, declare `Sharded::PerShard`"
            );
            return Err(Fault::new(FaultCode::WrongShard, message));
        };
        let Some(key) = sharded.shard_key(key) else { return Ok(true) };
        match self.shards.placement.number_of(&key) {
            Some(owner) => Ok(owner == self.number),
            None => Err(Fault::new(
                FaultCode::WrongShard,
                format!(
                    "no shard would run the singleton `{name}`, since none has the key `{key}`; declare it with \
                     `Sharded::At` and a key of a shard"
                ),
            )),
        }
    }

    /// Adds the record [`OWN_IDS`] to the effect by which a journal becomes this shard, if the shard is hashed.
    pub(super) fn found_own_ids(&self, writes: &mut Writes) {
        if let Some(shard) = self.hashed_shard() {
            writes.put(StreamName::from_stored(OWN_IDS), encode(&shard));
        }
    }

    /// `None` if this shard is the only one, or if a function places the keys. That function may give no id a shard, so
    /// drawing ids might never end.
    fn hashed_shard(&self) -> Option<HashedShard> {
        if self.shards.placement.function.is_some() || self.is_alone() {
            return None;
        }
        let count = self.shards.applications().len() as u32;
        Some(HashedShard { number: self.number as u32, count })
    }

    pub(super) fn is_alone(&self) -> bool {
        self.shards.applications().len() == 1
    }

    /// Fails if the stream with this name belongs to another shard.
    pub(super) fn check_stored(&self, stream: &str) -> Result<(), Fault> {
        let Some(stream) = KeyOfStream::new(stream) else { return Ok(()) };
        self.check_key(stream.part(), &stream.key)
    }

    /// Fails if `part` is declared, and its `key` belongs to another shard.
    fn check_key(&self, part: Part<'_>, key: &str) -> Result<(), Fault> {
        self.shards.sharded(part).map_or(Ok(()), |sharded| self.check_owner(part, sharded, key))
    }

    /// Fails if `part` is undeclared, or if its `key` belongs to another shard.
    fn admit(&self, part: Part<'_>, key: &str) -> Result<(), Fault> {
        let sharded = self.shards.sharded(part).ok_or_else(|| undeclared(part))?;
        self.check_owner(part, sharded, key)
    }

    /// `key` is escaped as in the name of a stream.
    fn check_owner(&self, part: Part<'_>, sharded: Sharded, key: &str) -> Result<(), Fault> {
        let Some(shard_key) = sharded.shard_key(key) else { return Ok(()) };
        let placement = &self.shards.placement;
        let owner = placement.number_of(&shard_key);
        if owner == Some(self.number) {
            return Ok(());
        }

        let remedy = "read it there, or send a message with its key";
        Err(placement.wrong_shard(&part.describe(), owner, remedy))
    }

    fn require_declaration(&self, part: Part<'_>) -> Result<(), Fault> {
        self.shards.sharded(part).map(drop).ok_or_else(|| undeclared(part))
    }

    /// Splits the tag `member/7` into the part `member` and the value `7`. `None` for a tag of Catga itself.
    fn part_and_value<'a>(&'a self, tag: &'a Tag) -> Option<(Part<'a>, &'a str)> {
        let (name, value) = tag.as_str().split_once('/').unwrap_or((tag.as_str(), ""));
        if name.starts_with("catga.") {
            return None;
        }
        let (name, _rest) = self.shards.declared_name_and_rest(Kind::Tag, name);
        Some((Part { kind: Kind::Tag, name }, value))
    }
}

impl ShardRule for Rule {
    fn names(&self) -> Vec<String> {
        self.shards.applications().to_vec()
    }

    fn check_stream(&self, stream: &StreamName) -> Result<(), Fault> {
        self.check_stored(stream.as_str())
    }

    fn admit_stream(&self, stream: &StreamName) -> Result<(), Fault> {
        let Some(stream) = KeyOfStream::new(stream.as_str()) else { return Ok(()) };
        self.admit(stream.part(), &stream.key)
    }

    fn check_tag(&self, tag: &Tag) -> Result<(), Fault> {
        let Some((part, value)) = self.part_and_value(tag) else { return Ok(()) };
        self.check_key(part, value)
    }

    fn admit_tag(&self, tag: &Tag) -> Result<(), Fault> {
        let Some((part, value)) = self.part_and_value(tag) else { return Ok(()) };
        self.admit(part, value)
    }

    fn admit_staged(&self, staged: &Staged) -> Result<(), Fault> {
        for condition in &staged.conditions {
            if let Condition::TagQuiet { tag, .. } = condition {
                self.admit_tag(tag)?;
            }
        }
        for send in &staged.sends {
            if let StagedSend::Send { command, name, concurrency, .. } = send
                && (name.is_some() || concurrency.is_some())
            {
                self.require_declaration(Part { kind: Kind::Send, name: &command.name })?;
            }
        }
        Ok(())
    }

    fn admit_lease(&self, name: &str) -> Result<(), Fault> {
        let (name, key) = self.shards.declared_name_and_rest(Kind::Lease, name);
        self.admit(Part { kind: Kind::Lease, name }, key)
    }

    fn admit_hashed(&self, index: &str, value: &dyn StreamKey) -> Result<(), Fault> {
        let value = StreamName::new("", value);
        let key = value.as_str().strip_prefix('/').unwrap_or_default();
        self.admit(Part { kind: Kind::BlindIndex, name: index }, key)
    }

    fn ids_of_commands(self: Arc<Self>) -> Arc<IdCheck> {
        match self.hashed_shard() {
            Some(shard) => shard.id_check(),
            None => self.unplaced_ids(),
        }
    }

    fn unplaced_ids(self: Arc<Self>) -> Arc<IdCheck> {
        Arc::new(move |_id| {
            // Each id is a key of a single shard.
            if !self.is_alone() {
                self.require_declaration(Part { kind: Kind::Id, name: "" })?;
            }
            Ok(true)
        })
    }

    fn own_ids<'a>(
        &'a self,
        journal: &'a dyn Journal,
    ) -> BoxFuture<'a, Result<Option<OwnIds>, Fault>> {
        Box::pin(async move {
            // A missing record is not remembered: at the first start, another node may be about to write it.
            if self.own_ids.get().is_none()
                && self.hashed_shard().is_some()
                && let Some((since, shard)) =
                    read(journal, &StreamName::from_stored(OWN_IDS)).await?
            {
                self.own_ids.get_or_init(|| OwnIds { since, shard });
            }
            Ok(self.own_ids.get().copied())
        })
    }
}

#[cold]
fn undeclared(part: Part<'_>) -> Fault {
    Fault::new(FaultCode::WrongShard, part.advice())
}
