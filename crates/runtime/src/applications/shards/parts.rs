//! Lets a program declare where its *parts* are: its streams, indexes, singletons and all else that exists once in each
//! journal. [`rule`](super::rule) applies these declarations.

use std::borrow::Cow;

use catga_vocabulary::{
    Aggregate, Command, Index, IndexName, Projection, Stream, StreamName, TableProjection, key_text,
};

use super::Shards;

/// The category of the streams of unique values. Their key is the name of the index, and the value.
const UNIQUE_CATEGORY: &str = "catga.unique";

/// Says which shard has a stream, a value of an index, a lease or a tag. Any other shard refuses it with
/// `wrong-shard`.
///
/// # Example
/// ```
/// use catga::Unique;
/// use catga::applications::{Sharded, Shards};
///
/// const EMAILS: Unique = Unique::new("user.email");
///
/// let shards = Shards::hashed("users", 4)
///     .index(EMAILS, Sharded::ByKey)
///     .singleton("bank-feed", Sharded::ByKey)
///     .singleton("cleaner", Sharded::PerShard);
/// ```
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
#[non_exhaustive]
pub enum Sharded {
    /// The shard of its whole key.
    ByKey,
    /// The shard of the first part of its key, such as the tenant in `(tenant, number)`.
    ByFirstPart,
    /// The shard of this fixed key, whatever its own key is.
    At(&'static str),
    /// Each shard has its own, and knows nothing of those of the others.
    PerShard,
}

/// The kinds of parts. Each kind has its own names.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Kind {
    /// The name is the category, as it is escaped in the names of streams.
    Stream,
    Unique,
    BlindIndex,
    /// An index of an aggregate. The name is `CATEGORY.METHOD`.
    List,
    Projection,
    Table,
    /// Also a singleton, which runs under the lease of its name.
    Lease,
    Tag,
    /// The names and limits of the jobs of one command.
    Send,
    /// Ids that are not drawn for their shard. There is one such part, with an empty name.
    Id,
}

/// Something that exists once in each journal.
#[derive(Clone, Copy)]
pub(super) struct Part<'a> {
    pub(super) kind: Kind,
    pub(super) name: &'a str,
}

/// What the program has declared for one part.
#[derive(Clone)]
pub(super) struct Declaration {
    kind: Kind,
    name: String,
    pub(super) sharded: Sharded,
}

impl Shards {
    /// Declares that the key of each stream of `S` chooses its shard. It is short for
    /// [`aggregate`](Self::aggregate) with [`Sharded::ByKey`].
    pub fn streams<S: Stream>(self) -> Self {
        self.aggregate::<S>(Sharded::ByKey)
    }

    /// Declares which shard has each stream of `S`. On any other shard, a handler that loads that stream or appends to
    /// it fails with `wrong-shard`, and a saga that waits for it pauses.
    pub fn aggregate<S: Stream>(self, sharded: Sharded) -> Self {
        self.declare(Kind::Stream, StreamName::of::<S>("").category(), sharded)
    }

    /// Declares which shard has each value of a `Unique` or a [`BlindIndex`](crate::BlindIndex). The value is the key.
    ///
    /// Unless that is [`Sharded::PerShard`], a value is unique over all shards. Claim it by a command whose
    /// [key](Self::key) leads to its shard.
    ///
    /// If the value is `(tenant, email)` and the tenant is the key of all commands, declare [`Sharded::ByFirstPart`].
    /// One command can then claim the value and record the user, without a saga.
    ///
    /// To claim the hash of a blind index, declare that index `ByKey` and the `Unique` as `PerShard`. Each value is
    /// then hashed and claimed on only one shard.
    pub fn index(self, index: impl Into<IndexName>, sharded: Sharded) -> Self {
        let index = index.into();
        self.declare(Part::of_index(index).kind, index.name(), sharded)
    }

    /// Declares that a list by this index of an aggregate has only the streams of the shard that reads it.
    pub fn list<A: Aggregate, Parts>(self, index: Index<A, Parts>) -> Self {
        self.declare(Kind::List, &format!("{}.{}", A::CATEGORY, index.name()), Sharded::PerShard)
    }

    /// Declares that the projection `P` has only the events of the shard that reads it. A query for a total must
    /// [ask all shards](crate::ImportHandle::ask_all).
    pub fn projection<P: Projection>(self) -> Self {
        self.declare(Kind::Projection, P::NAME, Sharded::PerShard)
    }

    /// Declares that the table `T` has only the events of the shard that reads it, like a
    /// [`projection`](Self::projection).
    pub fn table<T: TableProjection>(self) -> Self {
        self.declare(Kind::Table, T::NAME, Sharded::PerShard)
    }

    /// Declares which shard runs the [singleton](crate::Builder::singleton) `name`. Its name is its key. So it runs
    /// once for all shards, unless it is [`Sharded::PerShard`].
    ///
    /// Its commands reach any shard, but only its own shard can check the token of its lease. So if their handlers call
    /// `tx.require_lease`, place the singleton at the key of those commands, as with `Sharded::At("EUR")`. Keep that
    /// key in all releases, or two shards run the singleton during the rollout.
    pub fn singleton(self, name: &str, sharded: Sharded) -> Self {
        self.lease(name, sharded)
    }

    /// Declares which shard grants the [lease](crate::Node::lease) `name`, and checks its tokens. Its name is its key.
    ///
    /// A `name` that ends with `*` stands for all leases that begin with the text before it. The rest of each name is
    /// then the key: with `import/*`, the lease `import/acme` has the key `acme`.
    pub fn lease(self, name: &str, sharded: Sharded) -> Self {
        self.declare(Kind::Lease, name.trim(), sharded)
    }

    /// Declares which shard has the events with the tag `name`, and the [guards](catga_vocabulary::Tx::require) on that tag.
    /// The value of the tag is the key. A tag needs this only if the program guards or reads events by it.
    ///
    /// A `name` that ends with `*` stands for all tags whose names begin with the text before it.
    pub fn tag(self, name: &str, sharded: Sharded) -> Self {
        self.declare(Kind::Tag, StreamName::new(name, "").category(), sharded)
    }

    /// Declares that the name and the `concurrency` of a job of `C` apply only within the shard that sends it. So the
    /// commands that send and `unsend` one name must have the same key. Other jobs need no declaration.
    pub fn sends<C: Command>(self) -> Self {
        self.declare(Kind::Send, C::NAME, Sharded::PerShard)
    }

    /// Declares that no id from `tx.new_id()` or `saga.id` chooses a shard. Only shards that cannot draw their own ids
    /// need this: those of [`placed`](Self::placed), and those whose journals were founded without such ids.
    pub fn ids_are_not_keys(self) -> Self {
        self.declare(Kind::Id, "", Sharded::PerShard)
    }

    fn declare(mut self, kind: Kind, name: &str, sharded: Sharded) -> Self {
        self.parts.push(Declaration { kind, name: name.to_owned(), sharded });
        self
    }

    /// How the program has declared `part`, if it has.
    pub(super) fn sharded(&self, part: Part<'_>) -> Option<Sharded> {
        let declared = self.parts.iter().find(|declared| declared.is_of(part));
        declared.map(|declared| declared.sharded)
    }

    /// The declared lists that have `stream`, if its whole key chooses one of several shards. A query with another key,
    /// such as the tenant, then finds the stream only if the stream was begun on the shard of that key.
    pub(crate) fn lists_split_by(&self, stream: &StreamName) -> Vec<&str> {
        let Some(stream) = KeyOfStream::new(stream.as_str()) else { return Vec::new() };
        let is_by_whole_key = match self.sharded(stream.part()) {
            Some(Sharded::ByKey) => true,
            Some(Sharded::ByFirstPart) => !stream.key.contains('/'),
            _ => false,
        };
        if !is_by_whole_key || stream.kind != Kind::Stream || self.applications().len() == 1 {
            return Vec::new();
        }

        let category = key_text(&stream.name);
        let has_stream =
            |list: &&str| list.rsplit_once('.').is_some_and(|(of, _index)| of == category);
        let lists = self.parts.iter().filter(|declared| declared.kind == Kind::List);
        lists.map(|declared| declared.name.as_str()).filter(has_stream).collect()
    }

    /// The declared name that covers the lease or tag `name`, and the text for which its `*` stands. The whole name
    /// counts before a pattern, and a longer pattern before a shorter one. Without a pattern, both results are `name`.
    pub(super) fn declared_name_and_rest<'a>(
        &'a self,
        kind: Kind,
        name: &'a str,
    ) -> (&'a str, &'a str) {
        if self.sharded(Part { kind, name }).is_some() {
            return (name, name);
        }
        let of_kind = self.parts.iter().filter(|declared| declared.kind == kind);
        let matches = of_kind.filter_map(|declared| {
            let rest = name.strip_prefix(declared.name.strip_suffix('*')?)?;
            Some((declared.name.as_str(), rest))
        });
        matches.min_by_key(|(_pattern, rest)| rest.len()).unwrap_or((name, name))
    }

    /// Fails if one part has two different declarations.
    pub(super) fn check_parts(&self) -> Result<(), String> {
        let differs = |later: &&Declaration| self.sharded(later.part()) != Some(later.sharded);
        match self.parts.iter().find(differs) {
            Some(later) => Err(format!("{} is declared in two ways", later.part().describe())),
            None => Ok(()),
        }
    }

    /// The number of the one shard that admits `stream`. `None` if the stream is undeclared, if each shard has its own,
    /// or if no shard has its key.
    pub(crate) fn owner_of_stream(&self, stream: &StreamName) -> Option<usize> {
        let stream = KeyOfStream::new(stream.as_str())?;
        let shard_key = self.sharded(stream.part())?.shard_key(&stream.key)?;
        self.placement.number_of(&shard_key)
    }
}

impl Sharded {
    /// The text that chooses the shard of something whose key is `stored`, as in the name of a stream. `None` if any
    /// shard may have it.
    pub(super) fn shard_key(self, stored: &str) -> Option<Cow<'_, str>> {
        match self {
            Self::ByKey => Some(key_text(stored)),
            Self::ByFirstPart => stored.split('/').next().map(key_text),
            Self::At(key) => Some(key.into()),
            Self::PerShard => None,
        }
    }
}

impl Declaration {
    pub(super) fn part(&self) -> Part<'_> {
        Part { kind: self.kind, name: &self.name }
    }

    fn is_of(&self, part: Part<'_>) -> bool {
        self.kind == part.kind && self.name == part.name
    }

    /// The text with which the names of the part's streams begin. `None` if the part has no streams.
    pub(super) fn prefix_of_streams(&self) -> Option<String> {
        match self.kind {
            Kind::Stream => Some(format!("{}/", self.name)),
            Kind::Unique => Some(format!("{}/", StreamName::new(UNIQUE_CATEGORY, &self.name))),
            _ => None,
        }
    }
}

/// A stream as a key within a part.
pub(super) struct KeyOfStream<'a> {
    kind: Kind,
    name: Cow<'a, str>,
    /// The parts of the key, escaped and joined.
    pub(super) key: Cow<'a, str>,
}

impl<'a> KeyOfStream<'a> {
    /// `None` for the streams that Catga keeps for itself in each journal, such as those of sagas.
    pub(super) fn new(stream: &'a str) -> Option<Self> {
        let (category, key) = stream.split_once('/').unwrap_or((stream, ""));
        if category == UNIQUE_CATEGORY {
            // All parts of the value are escaped once more, as one part of the stream's key.
            let (name, value) = key.split_once('/')?;
            return Some(Self { kind: Kind::Unique, name: key_text(name), key: key_text(value) });
        }
        if category.starts_with("catga.") {
            return None;
        }
        Some(Self { kind: Kind::Stream, name: category.into(), key: key.into() })
    }

    pub(super) fn part(&self) -> Part<'_> {
        Part { kind: self.kind, name: &self.name }
    }
}

impl Kind {
    fn word(self) -> &'static str {
        match self {
            Self::Stream => "stream",
            Self::Unique => "unique index",
            Self::BlindIndex => "blind index",
            Self::List => "list",
            Self::Projection => "projection",
            Self::Table => "table",
            Self::Lease => "lease",
            Self::Tag => "tag",
            Self::Send => "send",
            Self::Id => "id",
        }
    }
}

impl Part<'_> {
    pub(super) fn of_index(index: IndexName) -> Self {
        let kind = if index.digits().is_some() { Kind::BlindIndex } else { Kind::Unique };
        Self { kind, name: index.name() }
    }

    /// Names one stream, value or lease of the part in a message, without its key.
    pub(super) fn describe(self) -> String {
        let name = self.name;
        match self.kind {
            Kind::Stream => format!("a stream of `{name}`"),
            Kind::Unique | Kind::BlindIndex => format!("a value of the index `{name}`"),
            kind => format!("the {} `{name}`", kind.word()),
        }
    }

    /// Says what goes wrong while the part is undeclared, and what to write.
    pub(super) fn advice(self) -> String {
        let name = self.name;
        match self.kind {
            Kind::Stream => format!(
                "a stream of `{name}` can begin again on each shard. If its key chooses the shard, add \
                 `.streams::<…>()` with its aggregate to the `Shards`. Otherwise add `.aggregate::<…>(Sharded::…)` \
                 with `ByFirstPart` or `At`, or with `PerShard` if each shard has its own"
            ),
            Kind::Unique => format!(
                "a value of `{name}` can have an owner on each shard. Add `.index(Unique::new({name:?}), \
                 Sharded::ByKey)` to the `Shards`, and claim each value by a command that has it as its key. If an \
                 owner on each shard is meant, declare `Sharded::PerShard`"
            ),
            Kind::BlindIndex => format!(
                "the blind index `{name}` finds only the values of one shard. Add `.index(BlindIndex::new({name:?}), \
                 Sharded::ByKey)` to the `Shards`, and use each value in messages that have it as their key. Or declare \
                 `Sharded::PerShard`, and ask all shards"
            ),
            Kind::List => format!(
                "a list by the index `{name}` has only the streams of one shard. Let its query ask the right shard or \
                 all shards, and add `.list(…::{})` to the `Shards`",
                name.rsplit('.').next().unwrap_or(name).to_uppercase()
            ),
            Kind::Projection | Kind::Table => format!(
                "the {word} `{name}` has only the events of one shard. Let its queries ask the right shard or all \
                 shards, and add `.{word}::<…>()` with its type to the `Shards`",
                word = self.kind.word()
            ),
            Kind::Lease => format!(
                "the lease `{name}` can have a holder on each shard. Add `.lease({name:?}, Sharded::ByKey)` to the \
                 `Shards`, and acquire it on that shard. If a holder on each shard is meant, declare \
                 `Sharded::PerShard`"
            ),
            Kind::Tag => format!(
                "a guard or a read by the tag `{name}` sees only the events of one shard. If its value chooses the \
                 shard, add `.tag({name:?}, Sharded::ByKey)` to the `Shards`. If the events of each shard are meant, \
                 declare `Sharded::PerShard`"
            ),
            Kind::Send => format!(
                "the name and the concurrency of a job of `{name}` apply only within the shard that sends it. Give \
                 the commands that share a name or a limit the same key, and add `.sends::<…>()` with the sent command \
                 to the `Shards`"
            ),
            Kind::Id => "an id from `tx.new_id()` or `saga.id` may belong to another shard, since the shards are \
                         `placed` or their journals are older than drawn ids. Let no such id choose a shard, and \
                         add `.ids_are_not_keys()` to the `Shards`"
                .to_owned(),
        }
    }
}
