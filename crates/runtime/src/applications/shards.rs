//! One program as several applications, among which the key of a message chooses.
//!
//! Each shard is an ordinary import of its callers and of the other shards. This module adds the [declaration] of the
//! keys, the [dispatch] that chooses, the [identity] in the journal of a shard, and the query that [asks all](ask_all).

#![warn(clippy::too_many_lines)]

mod ask_all;
mod declaration;
mod dispatch;
pub(crate) mod identity;
pub(crate) mod passed_call;
pub(crate) mod passed_job;
pub(crate) mod people;
pub(crate) mod saga_search;

use std::any::Any;

use catga_calls::{Headers, header};
use catga_core::{Envelope, Fault, FaultCode, ReadLevel, StreamName};

pub use self::ask_all::ShardAnswers;
pub use self::declaration::Shards;
pub(crate) use self::dispatch::ShardDispatch;
use crate::base::placement::ShardIdentity;

/// The shard that this node belongs to.
pub(crate) struct OwnShard {
    pub(crate) shards: Shards,
    pub(crate) number: usize,
    pub(crate) search: saga_search::Search,
}

impl OwnShard {
    pub(crate) fn identity(&self) -> ShardIdentity {
        self.shards.placement.identity(self.number)
    }

    /// The applications of the other shards.
    pub(crate) fn others(&self) -> impl Iterator<Item = &String> {
        let all = self.shards.applications().iter().enumerate();
        all.filter_map(|(number, application)| (number != self.number).then_some(application))
    }

    /// True if another shard answers `message`: the one that is `asked`, or that of its key.
    pub(crate) fn passes_on(&self, message: &dyn Any, asked: Option<u16>) -> bool {
        let owner = asked.map(usize::from).or_else(|| self.shards.owner_of(message));
        owner.is_some_and(|it| it != self.number)
    }

    /// Fails if the caller of the query `name` would count this shard twice, or leave out a new one.
    pub(crate) fn check_query(&self, name: &str, headers: &Headers) -> Result<(), Fault> {
        let Some(meant_for) = headers.get(header::SHARD) else { return Ok(()) };
        let all = self.shards.applications();
        let known = headers.get(header::SHARDS);
        let asks_all =
            || !name.starts_with("catga.") && self.shards.keyed().all(|it| it.name != name);
        let why = if meant_for != all[self.number] {
            format!("the address of `{meant_for}` leads to `{}`", all[self.number])
        } else if known.and_then(|it| it.parse().ok()) < Some(all.len()) && asks_all() {
            format!("the list of the caller lacks some of the {} shards", all.len())
        } else {
            return Ok(());
        };
        Err(Fault::new(FaultCode::WrongShard, why))
    }

    /// Fails if `stream` is of a [declared category](Shards::streams), and has the key of another shard.
    pub(crate) fn check_stream(&self, stream: &StreamName) -> Result<(), Fault> {
        let placement = &self.shards.placement;
        let category = stream.category();
        if self.shards.categories.iter().all(|it| it != category) {
            return Ok(());
        }
        match placement.number_of(&stream.key()) {
            Some(owner) if owner == self.number => Ok(()),
            owner => Err(placement.wrong_shard(
                &format!("a stream of `{category}`"),
                owner,
                "read it there, or send a message with its key",
            )),
        }
    }
}

/// The level of a read on a shard whose journal has `incarnation`. The position of a client may be of any shard, and
/// says nothing about the commands that a shard has passed on.
pub(crate) fn read_level(envelope: &mut Envelope, level: ReadLevel, incarnation: u64) -> ReadLevel {
    let is_of_client = envelope.shard.is_none();
    let seen = envelope.context.after.take_if(|it| is_of_client || it.incarnation != incarnation);
    seen.map_or(level, |_| ReadLevel::Linearizable)
}
