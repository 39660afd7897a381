use std::any::{Any, TypeId};
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use catga_core::{Message, Request, Stream, StreamKey, StreamName};

use crate::base::message_type::MessageType;
use crate::base::placement::Placement;

/// The most shards of one program.
const SHARDS_MAX: usize = 1024;

/// The key of a message, as that of a stream.
type KeyOf = dyn Fn(&dyn Any) -> Option<StreamName> + Send + Sync;

/// The applications that run one program, and the key by which each message finds its own. The shards and their callers
/// share this declaration; see [`Import::sharded`](crate::Import::sharded) and [`Builder::shard`](crate::Builder::shard).
///
/// ```
/// # use catga::prelude::*;
/// use catga::applications::Shards;
/// # #[derive(Command, Serialize, Deserialize)]
/// # #[command(name = "account.deposit")]
/// # struct Deposit { account: u64 }
///
/// let shards = Shards::hashed("accounts", 4).key(|it: &Deposit| it.account);
/// assert_eq!(shards.applications()[3], "accounts-3");
/// ```
#[derive(Clone)]
#[must_use = "shards have an effect once they are passed to `Import::sharded`"]
pub struct Shards {
    pub(crate) placement: Arc<Placement>,
    keys: Vec<(MessageType, Arc<KeyOf>)>,
    /// As they are stored.
    pub(super) categories: Vec<String>,
    pub(crate) local: Vec<&'static str>,
}

impl Shards {
    /// The applications `NAME-0`, `NAME-1` and so on, among which a hash spreads the keys. `count` can never change.
    ///
    /// The number of a shard is the first 8 bytes of the SHA-256 of the [key's text](StreamName::key), big-endian,
    /// modulo `count`.
    pub fn hashed(name: impl Into<String>, count: usize) -> Self {
        let name = name.into();
        let numbers = 0..count.min(SHARDS_MAX + 1);
        let applications = numbers.map(|number| format!("{name}-{number}")).collect();
        Self::of(Placement { name, applications, function: None })
    }

    /// The `applications`, among which `place` chooses by the [text of a key](StreamName::key). A later release may
    /// append applications.
    ///
    /// Once `place` has given a number for a key, it must give that number in all releases. So it must give none for the
    /// keys that a later shard may get.
    pub fn placed(
        name: impl Into<String>,
        applications: impl IntoIterator<Item = impl Into<String>>,
        place: impl Fn(&str) -> Option<usize> + Send + Sync + 'static,
    ) -> Self {
        let applications = applications.into_iter().map(Into::into).collect();
        Self::of(Placement { name: name.into(), applications, function: Some(Box::new(place)) })
    }

    fn of(placement: Placement) -> Self {
        let (keys, categories, local) = Default::default();
        Self { placement: Arc::new(placement), keys, categories, local }
    }

    /// Sends each `M` to the shard of its `key`. Each command of the contract needs a key. A query without one
    /// [asks all shards](crate::ImportHandle::ask_all).
    pub fn key<M: Request, K: StreamKey>(
        mut self,
        key: impl Fn(&M) -> K + Send + Sync + 'static,
    ) -> Self {
        let key = move |it: &dyn Any| Some(StreamName::new("", &key(it.downcast_ref()?)));
        self.keys.push((MessageType::of::<M>(), Arc::new(key)));
        self
    }

    /// Declares that the key of each stream of `S` chooses its shard. On any other shard, a handler that loads that
    /// stream or appends to it fails with `wrong-shard`.
    pub fn streams<S: Stream>(mut self) -> Self {
        self.categories.push(StreamName::of::<S>("").category().to_owned());
        self
    }

    /// Declares that each shard handles `M` by itself. That is a command or a query outside of the contract, or an
    /// imported event with a subscriber.
    pub fn local<M: Message>(mut self) -> Self {
        self.local.push(M::NAME);
        self
    }

    /// The name of all shards together.
    pub fn name(&self) -> &str {
        &self.placement.name
    }

    /// The application of each shard, by its number.
    pub fn applications(&self) -> &[String] {
        &self.placement.applications
    }

    /// The number of the shard that has `key`; none if the function of [`placed`](Self::placed) names none.
    pub fn number_of(&self, key: &(impl StreamKey + ?Sized)) -> Option<usize> {
        self.placement.number_of(&StreamName::new("", key).key())
    }

    /// The messages that have a key.
    pub(crate) fn keyed(&self) -> impl Iterator<Item = MessageType> {
        self.keys.iter().map(|(message, _)| *message)
    }

    pub(crate) fn has_key(&self, message: TypeId) -> bool {
        self.keyed().any(|it| it.id == message)
    }

    /// The number of the shard that has the key of `message`.
    pub(crate) fn owner_of(&self, message: &dyn Any) -> Option<usize> {
        let (_, key) = self.keys.iter().find(|(it, _)| it.id == (*message).type_id())?;
        let key = catch_unwind(AssertUnwindSafe(|| key(message))).ok()??;
        self.placement.number_of(&key.key())
    }

    /// Says what is wrong with the declaration by itself.
    pub(crate) fn check(&self) -> Result<(), String> {
        let all = self.applications();
        let least = 1 + usize::from(self.placement.function.is_some());
        catga_calls::check_application(self.name())?;
        if !(least..=SHARDS_MAX).contains(&all.len()) {
            return Err(format!("there must be {least} to {SHARDS_MAX} shards"));
        }
        if let Some(twice) = (0..all.len()).find(|at| all[..*at].contains(&all[*at])) {
            return Err(format!("two shards are called `{}`", all[twice]));
        }
        let is_twice = |message: &MessageType| {
            self.local.contains(&message.name)
                || self.keyed().filter(|it| it.id == message.id).count() > 1
        };
        match self.keyed().find(is_twice) {
            Some(it) => Err(format!("`{}` is declared twice; give it one key", it.name)),
            None => Ok(()),
        }
    }
}

catga_core::debug_struct!(Shards, |it| name: it.name(), applications: it.applications());
