//! Defines [`Shards`], by which a program declares its shards and the key that chooses the shard of each message.

use std::any::{Any, TypeId};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use catga_vocabulary::{Message, Request, StreamKey, StreamName};

use super::parts::Declaration;
use crate::base::message_type::MessageType;
use crate::base::placement::Placement;

/// The most shards of one program.
const SHARDS_MAX: usize = 1024;

/// Extracts the shard key from a message of one particular type; `None` for any other type. The key is returned as the
/// name of a stream without a category, so that a message and a stream with equal keys get the same shard.
type KeyOf = dyn Fn(&dyn Any) -> Option<StreamName> + Send + Sync;

/// A message type, with the function that extracts its shard key.
#[derive(Clone)]
struct KeyedMessage {
    message: MessageType,
    key_of: Arc<KeyOf>,
}

/// The applications that run one program as shards, and the key that chooses the shard of each message.
///
/// The shards and their callers share this declaration; see [`Import::sharded`](crate::Import::sharded) and
/// [`Builder::shard`](crate::Builder::shard).
///
/// Each stream, singleton and index is placed by a key, or declared as one for each shard; see
/// [`Sharded`](crate::Sharded). A shard refuses whatever is neither, even if it is the only one. Its start fails for
/// what the builder knows, such as a singleton. Anything else fails with `wrong-shard` when it is used.
///
/// # Calls between shards
/// - A direct call passes the edge layers on the shard of its key. A slow call passes them several times.
/// - A retry with an idempotency key may go through any shard, but a retry by `.id(…)` must go through the same one.
///   Catga does not notice an idempotency key that is reused for a message of another shard.
/// - The `.concurrency` of work items does not wait for sagas on other shards to end.
/// - Only a stream's own shard serves its events, also over HTTP.
///
/// # Personal data
/// Each shard has its own key for a person, so equal values and the hashes of a blind index differ between shards.
/// Routes, `people.decrypt` and the `decrypt` of an import ask the shard that has encrypted a value, and fail while it
/// is down. The person from `tx.person` decrypts only the values of its own shard.
///
/// An erasure covers all shards, and each records `PersonErased`. If it fails because a shard is down, other shards may
/// have erased already. In a handler with a `Tx`, the erasure stays even if the transaction fails.
///
/// All shards need the same root keys. To replace one, finish each step on all shards before the next.
///
/// # The costs of many shards
/// A list has at most 1,024 shards, and the simulator runs 16. These costs grow before that limit:
///
/// - Each node watches each other shard, so idle messages, metrics and HTTP connections grow with the square of their
///   number.
/// - Nearly all steps between two keys cross shards, and each such step costs a call and a second commit. Choose a key
///   that keeps related work together.
/// - `ask_all` waits for the slowest shard, and one of a hundred is often being upgraded.
/// - A reporting application writes the events of all shards through its one leader. One busy key also has only one
///   leader.
///
/// # Example
/// ```
/// # use catga::prelude::*;
/// use catga::applications::Shards;
/// # #[derive(Command, Serialize, Deserialize)]
/// # #[command(name = "account.deposit")]
/// # struct Deposit { account: u64 }
///
/// let shards = Shards::hashed("accounts", 4).key(|deposit: &Deposit| deposit.account);
/// assert_eq!(shards.applications()[3], "accounts-3");
/// ```
#[derive(Clone)]
#[must_use = "shards have an effect once they are passed to `Import::sharded`"]
pub struct Shards {
    pub(crate) placement: Arc<Placement>,
    keys: Vec<KeyedMessage>,
    /// What the program has declared for its streams, indexes and other [parts](super::parts).
    pub(super) parts: Vec<Declaration>,
    /// The names of the messages that [`local`](Self::local) has declared.
    pub(crate) local: Vec<&'static str>,
}

impl Shards {
    /// Declares `count` shards, named `NAME-0`, `NAME-1` and so on. A hash spreads the keys among them. Another
    /// `count` needs new journals, as in `docs/recipes/grow-to-shards.md`. The journal of a single shard may also go on
    /// without shards, or as the first of a [`placed`](Self::placed) list.
    ///
    /// To find the shard number for a key, take the SHA-256 of the [key's text](StreamName::key), read its first 8
    /// bytes as a big-endian integer, and reduce that modulo `count`.
    pub fn hashed(name: impl Into<String>, count: usize) -> Self {
        let name = name.into();
        // Cap the list, so that a huge `count` does not allocate much. One shard above the limit still makes `check`
        // fail.
        let numbers = 0..count.min(SHARDS_MAX + 1);
        let applications = numbers.map(|number| format!("{name}-{number}")).collect();
        Self::of(Placement { name, applications, function: None })
    }

    /// Declares the `applications` as shards. `place` maps the [text of a key](StreamName::key) to the index of its
    /// shard. A later release may append applications.
    ///
    /// Once `place` has given a number for a key, it must give that number in all releases. So `place` must return
    /// `None` for keys that are reserved for a future shard, such as those of a region that has no shard yet.
    ///
    /// At the first start of each executable or list, a shard checks all its declared streams and unique values, and
    /// does not start if one would move. Other starts check only a sample, so `place` must not depend on a setting.
    ///
    /// An application with data can become the first shard under its present name, if `place` leaves its keys there.
    pub fn placed(
        name: impl Into<String>,
        applications: impl IntoIterator<Item = impl Into<String>>,
        place: impl Fn(&str) -> Option<usize> + Send + Sync + 'static,
    ) -> Self {
        let applications = applications.into_iter().map(Into::into).collect();
        Self::of(Placement { name: name.into(), applications, function: Some(Box::new(place)) })
    }

    fn of(placement: Placement) -> Self {
        Self {
            placement: Arc::new(placement),
            keys: Vec::new(),
            parts: Vec::new(),
            local: Vec::new(),
        }
    }

    /// Routes each `M` by the value that `key` extracts from it, such as an account id. Each command in the contract
    /// (the messages that the shards export) needs a key. A query without a key can only be
    /// [sent to all shards](crate::ImportHandle::ask_all).
    pub fn key<M: Request, K: StreamKey>(
        mut self,
        key: impl Fn(&M) -> K + Send + Sync + 'static,
    ) -> Self {
        let key_of =
            move |message: &dyn Any| Some(StreamName::new("", &key(message.downcast_ref()?)));
        self.keys.push(KeyedMessage { message: MessageType::of::<M>(), key_of: Arc::new(key_of) });
        self
    }

    /// Declares that `M` is never routed: a shard handles it itself. `M` may be a command or a query outside the
    /// contract, which then runs on the shard that sends it. It may also be a copied event with a subscriber, which
    /// then runs on every shard.
    ///
    /// A server does not start with a route for such a command, since a retry at another shard would run it again.
    ///
    /// Such a command also fails if your own axum handler sends it with a key. The node cannot see that in a task that
    /// the handler spawns, or in a router that `Routes` does not serve.
    pub fn local<M: Message>(mut self) -> Self {
        self.local.push(M::NAME);
        self
    }

    /// The name of the whole group, such as `accounts` for the shards `accounts-0` to `accounts-3`.
    pub fn name(&self) -> &str {
        &self.placement.name
    }

    /// The application name of each shard. The index is the number of the shard.
    pub fn applications(&self) -> &[String] {
        &self.placement.applications
    }

    /// The number of the shard that owns `key`; `None` if the function given to [`placed`](Self::placed) assigns the
    /// key to no shard.
    pub fn number_of(&self, key: &(impl StreamKey + ?Sized)) -> Option<usize> {
        self.placement.number_of(&StreamName::new("", key).key())
    }

    /// The messages that have a key.
    pub(crate) fn keyed(&self) -> impl Iterator<Item = MessageType> {
        self.keys.iter().map(|keyed| keyed.message)
    }

    pub(crate) fn has_key(&self, message: TypeId) -> bool {
        self.keyed().any(|keyed| keyed.id == message)
    }

    /// The number of the shard that owns the key of `message`. `None` if the message type has no key, if the program's
    /// key function panics, or if no shard owns the key.
    pub(crate) fn owner_of(&self, message: &dyn Any) -> Option<usize> {
        let keyed = self.keys.iter().find(|keyed| keyed.message.id == (*message).type_id())?;
        let key = catch_unwind(AssertUnwindSafe(|| (keyed.key_of)(message))).ok()??;
        self.placement.number_of(&key.key())
    }

    /// Returns the first mistake in this declaration. Checks that also need the program's services are left to the
    /// builder.
    pub(crate) fn check(&self) -> Result<(), String> {
        let all = self.applications();
        let least = if self.placement.function.is_some() { 2 } else { 1 };
        catga_calls::check_application(self.name())?;
        if !(least..=SHARDS_MAX).contains(&all.len()) {
            return Err(format!("there must be {least} to {SHARDS_MAX} shards"));
        }
        if let Some(repeated) = (0..all.len()).find(|number| all[..*number].contains(&all[*number]))
        {
            return Err(format!("two shards are called `{}`", all[repeated]));
        }

        let is_declared_twice = |message: &MessageType| {
            self.local.contains(&message.name)
                || self.keyed().filter(|keyed| keyed.id == message.id).count() > 1
        };
        match self.keyed().find(is_declared_twice) {
            Some(message) => Err(format!("`{}` is declared twice; give it one key", message.name)),
            None => self.check_parts(),
        }
    }
}

catga_vocabulary::debug_struct!(Shards, |shards| name: shards.name(), applications: shards.applications());
