//! Runs one program as several applications, called *shards*. A key in each message, such as an account id, chooses the
//! shard that handles the message.
//!
//! For example, the shards `accounts-0` to `accounts-3` each have a journal with a quarter of the accounts. Any shard
//! accepts a command for any account, and *passes it on* if the account belongs to another shard. To its callers and to
//! the other shards, each shard is an ordinary [import](super::imports).
//!
//! This file has `OwnShard`, which checks that a message belongs to this shard. It also chooses the level
//! of the reads that this shard answers.
//!
//! # Modules
//!
//! - [`declaration`] is [`Shards`], by which the program names the shards and the key of each message.
//! - [`parts`] adds the declarations for streams, indexes, singletons and all else that each journal has once.
//! - [`rule`] keeps those parts on their shards, and refuses the undeclared ones.
//! - [`dispatch`] routes a direct call (one whose caller waits for the answer) to the shard that owns its key.
//! - [`passed_call`] preserves the caller's idempotency key and grants (permissions) when a shard passes a call on.
//! - [`passed_work`] lets the jobs and steps of other shards skip the edge layers (middleware such as authorization).
//! - [`identity`] checks at the start of a node that its journal is used for the same shard as before.
//! - [`stored_streams`] checks at that start that the streams in the journal still belong to this shard.
//! - [`survey`] checks all streams of a backup in the same way, for `events check`.
//! - [`ask_all`] sends one query to all shards.
//! - [`saga_search`] finds a saga on whichever shard has it.
//! - [`people`] fetches a person's encryption key from another shard, and erases a person on all shards.

mod ask_all;
mod declaration;
mod dispatch;
pub(crate) mod identity;
mod parts;
pub(crate) mod passed_call;
pub(crate) mod passed_work;
pub(crate) mod people;
pub(crate) mod rule;
pub(crate) mod saga_search;
mod stored_streams;
mod survey;
pub(crate) mod witnesses;

use std::any::Any;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use catga_calls::{Headers, header};
use catga_vocabulary::{Envelope, Fault, FaultCode, ReadLevel};

pub use self::ask_all::ShardAnswers;
pub use self::declaration::Shards;
pub(crate) use self::dispatch::ShardDispatch;
pub use self::parts::Sharded;
use self::rule::Rule;
pub use self::survey::ShardSurvey;
use crate::base::placement::ShardIdentity;

/// The shard that this node belongs to.
pub(crate) struct OwnShard {
    pub(crate) shards: Shards,
    /// The index of this shard in the list of `shards`.
    pub(crate) number: usize,
    pub(crate) rule: Arc<Rule>,
    /// Searches the other shards for a saga.
    pub(crate) search: saga_search::Search,
    /// The fingerprint of the placement, if this start has checked all [stored streams](stored_streams) against it.
    pub(crate) newly_checked: OnceLock<Bytes>,
}

impl OwnShard {
    pub(crate) fn identity(&self) -> ShardIdentity {
        self.shards.placement.identity(self.number)
    }

    /// The application names of the other shards.
    pub(crate) fn others(&self) -> impl Iterator<Item = &String> {
        let all = self.shards.applications().iter().enumerate();
        all.filter_map(|(number, application)| (number != self.number).then_some(application))
    }

    /// True if another shard must answer `message`. `asked` is the shard that the caller has chosen, if any. Otherwise
    /// the key of the message chooses the shard.
    pub(crate) fn passes_on(&self, message: &dyn Any, asked: Option<u16>) -> bool {
        let owner = asked.map(usize::from).or_else(|| self.shards.owner_of(message));
        owner.is_some_and(|owner| owner != self.number)
    }

    /// Fails if the caller of the query `name` has a wrong list of the shards.
    ///
    /// Two mistakes would silently falsify a query to all shards. If the caller's address for another shard leads here,
    /// this shard would be counted twice. If the caller's list is too short, the newest shards would be left out.
    pub(crate) fn check_query(&self, name: &str, headers: &Headers) -> Result<(), Fault> {
        let Some(meant_for) = headers.get(header::SHARD) else { return Ok(()) };
        let all = self.shards.applications();
        let known_count = headers.get(header::SHARDS).and_then(|count| count.parse::<usize>().ok());
        let knows_all = known_count.is_some_and(|count| count >= all.len());
        // A query that is neither built in nor declared with a shard key can only have come from `ask_all`.
        let asks_all =
            || !name.starts_with("catga.") && self.shards.keyed().all(|keyed| keyed.name != name);

        let why = if meant_for != all[self.number] {
            format!("the address of `{meant_for}` leads to `{}`", all[self.number])
        } else if !knows_all && asks_all() {
            format!("the list of the caller lacks some of the {} shards", all.len())
        } else {
            return Ok(());
        };
        Err(Fault::new(FaultCode::WrongShard, why))
    }
}

/// Returns the level for a read that this shard answers itself. `incarnation` is that of this shard's journal.
///
/// `envelope` may have a journal position that the read must reflect. In two cases that position is unreliable, so it
/// is removed and the read becomes linearizable instead:
///
/// - The position belongs to another journal.
/// - The read comes directly from a client. A client may have got its position from any shard, and the position does
///   not cover the commands that were passed on to other shards.
pub(crate) fn read_level(envelope: &mut Envelope, level: ReadLevel, incarnation: u64) -> ReadLevel {
    let is_from_client = envelope.shard.is_none();
    let position = &mut envelope.context.after;
    let removed = position.take_if(|seen| is_from_client || seen.incarnation != incarnation);
    if removed.is_some() { ReadLevel::Linearizable } else { level }
}
