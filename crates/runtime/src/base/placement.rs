//! Maps the key of a stream to the shard that owns it.
//!
//! A sharded program runs as several applications, each with its own journal. By default, a hash of the key chooses
//! the shard. The program may provide a placement function instead, which also allows it to add shards later.

use std::fmt;
use std::panic::{AssertUnwindSafe, catch_unwind};

use catga_core::{Fault, FaultCode};
use prost::Message;
use serde::{Deserialize, Serialize};
use sha2::{Digest, Sha256};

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

impl Placement {
    /// The number of the shard that owns `key`. `None` if the placement function returns no valid number, or panics.
    pub(crate) fn number_of(&self, key: &str) -> Option<usize> {
        let count = self.applications.len();
        let Some(function) = &self.function else {
            // This hash must never change. With another one, nodes would look for stored keys in the wrong journals.
            let hash = u64::from_be_bytes(*Sha256::digest(key).first_chunk()?);
            return Some(hash.checked_rem(count as u64)? as usize);
        };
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
    /// The only allowed change is to append shards to a group with a placement function. A function can leave all
    /// stored keys where they are, whereas the hash would assign many of them to other shards.
    pub(crate) fn may_become(&self, next: &Self) -> bool {
        let has_grown = !self.placed.is_empty() && next.placed.starts_with(&self.placed);
        self == next || (has_grown && self.number == next.number)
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

catga_core::debug_struct!(Placement, |placement| name: placement.name, applications: placement.applications);
