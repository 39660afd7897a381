//! Maps the key of a stream to the shard that owns it.
//!
//! A sharded program runs as several applications, each with its own journal. By default, a hash of the key chooses
//! the shard. The program may provide a placement function instead, which also allows it to add shards later.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use catga_vocabulary::{Fault, FaultCode, IdCheck};
use prost::Message;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};
use uuid::Uuid;

/// A placement function of the program. It returns the number of the shard that owns a key, if any does.
pub(crate) type PlacementFunction = dyn Fn(&str) -> Option<usize> + Send + Sync;

/// The shards of one program, and the rule that distributes keys among them.
pub(crate) struct Placement {
    /// The name of the whole group of shards.
    pub(crate) name: String,
    /// The application name of each shard. The index is the number of the shard.
    pub(crate) applications: Vec<String>,
    /// The program's placement function. `None` if keys are placed by their hash.
    pub(crate) function: Option<Box<PlacementFunction>>,
}

/// Says which shard of which group an application is.
///
/// The fields are a stable format: a shard stores them in its journal, and sends them to its callers as JSON.
#[derive(Clone, PartialEq, Message, Serialize, Deserialize)]
pub(crate) struct ShardIdentity {
    /// The name of the group of shards.
    #[prost(string, tag = "1")]
    pub(crate) name: String,
    /// The number of this shard, counted from zero.
    #[prost(uint32, tag = "2")]
    pub(crate) number: u32,
    /// How many shards the group has.
    #[prost(uint32, tag = "3")]
    pub(crate) count: u32,
    /// The applications among which the placement function chooses. Empty if keys are placed by their hash.
    #[prost(string, repeated, tag = "4")]
    pub(crate) placed: Vec<String>,
}

/// One of several hashed shards, for which ids are drawn.
///
/// The fields are a stable format: the first event of a saga has them, so that each replay draws the same ids.
#[derive(Clone, Copy, PartialEq, Message)]
pub(crate) struct HashedShard {
    #[prost(uint32, tag = "1")]
    pub(crate) number: u32,
    #[prost(uint32, tag = "2")]
    pub(crate) count: u32,
}

/// The number of the hashed shard that owns `key`, among `count` shards.
fn hashed_number(key: &str, count: u64) -> Option<usize> {
    // This hash must never change. With another one, nodes would look for stored keys in the wrong journals.
    let hash = u64::from_be_bytes(*Sha256::digest(key).first_chunk()?);
    Some(hash.checked_rem(count)? as usize)
}

impl HashedShard {
    /// A check that takes only the ids that are keys of this shard. On average, it takes one of `count` ids.
    pub(crate) fn id_check(self) -> Arc<IdCheck> {
        let Self { number, count } = self;
        Arc::new(move |id| {
            // The numbers may come from the edited export of a saga. With such numbers, drawing would never end.
            if number >= count {
                return Err(Fault::internal(format!("{count} shards have no number {number}")));
            }
            let mut buffer = Uuid::encode_buffer();
            let key = id.as_hyphenated().encode_lower(&mut buffer);
            Ok(hashed_number(key, count.into()) == Some(number as usize))
        })
    }
}

impl Placement {
    /// The number of the shard that owns `key`. `None` if the placement function returns no valid number, or panics.
    pub(crate) fn number_of(&self, key: &str) -> Option<usize> {
        let count = self.applications.len();
        let Some(function) = &self.function else { return hashed_number(key, count as u64) };
        let chosen = catch_unwind(AssertUnwindSafe(|| function(key))).ok()?;
        chosen.filter(|number| *number < count)
    }

    /// The identity of the shard with this `number`.
    pub(crate) fn identity(&self, number: usize) -> ShardIdentity {
        ShardIdentity {
            name: self.name.clone(),
            number: number as u32,
            count: self.applications.len() as u32,
            placed: if self.function.is_some() { self.applications.clone() } else { Vec::new() },
        }
    }

    /// The fault for a stream or a message that has reached the wrong shard. `what` describes the stream or message,
    /// and `owner` is the number of the right shard.
    ///
    /// The text does not quote the key, since any caller may read the fault.
    pub(crate) fn wrong_shard(&self, what: &str, owner: Option<usize>, remedy: &str) -> Fault {
        let message = match owner {
            Some(number) => {
                format!("{what} belongs to the shard `{}`; {remedy}", self.applications[number])
            }
            None => format!("{what} belongs to no shard of `{}`", self.name),
        };
        Fault::new(FaultCode::WrongShard, message)
    }
}

impl ShardIdentity {
    /// True if a shard whose journal stores this identity may now run with the identity `next`.
    ///
    /// Shards may be appended to a group with a placement function. A function can leave all stored keys where they
    /// are, whereas the hash would assign many of them to other shards.
    ///
    /// The only shard of a list may become the first of any list, as a journal without shards may. It cannot take
    /// another number, since its encrypted values name shard 0 as the holder of their keys.
    pub(crate) fn may_become(&self, next: &Self) -> bool {
        let has_grown = !self.placed.is_empty() && next.placed.starts_with(&self.placed);
        self == next || ((has_grown || self.is_alone()) && self.number == next.number)
    }

    /// True for the only shard of a list. Its journal has all keys, like that of an application without shards.
    pub(crate) fn is_alone(&self) -> bool {
        self.count == 1
    }
}

impl fmt::Display for ShardIdentity {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Self { name, number, count, placed } = self;
        if placed.is_empty() {
            write!(f, "number {number} of the {count} hashed shards of `{name}`")
        } else {
            write!(f, "number {number} of the shards {placed:?} of `{name}`")
        }
    }
}

catga_vocabulary::debug_struct!(Placement, |placement| name: placement.name, applications: placement.applications);
