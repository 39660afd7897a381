//! [`LeftBehind`]: what an export of events does not carry into another journal, and the list of its kinds.
//!
//! Three parts fill one [`Tally`]. Each page of an export counts the events that are not portable. The export for
//! shards counts the events that no key places. The node counts everything that is no event, such as open sagas.

pub use catga_operator_api::event_lines::LeftBehind;
use catga_vocabulary::StreamName;

/// The most examples of one kind.
const EXAMPLES_MAX: usize = 10;

/// The fixed parts of a [`LeftBehind`].
pub(crate) struct Kind {
    name: &'static str,
    blocks_move: bool,
    advice: &'static str,
}

impl Kind {
    pub(crate) const NOT_PORTABLE: Self = Self::blocking(
        "not-portable-events",
        "they are in no file; declare their aggregates with `.portable_events`",
    );
    pub(crate) const UNPLACED: Self = Self::blocking(
        "unplaced-events",
        "no key gives their streams a shard; place the aggregates in the `Shards`, or import the unplaced lines into \
         one shard",
    );
    pub(crate) const SPLIT_LISTS: Self = Self::blocking(
        "split-lists",
        "their streams go to the shards of their own keys, so the shard of a tenant lists only some of that tenant's \
         streams; go on only if the queries of these lists ask all shards, or else place the aggregates with \
         `Sharded::At`, or with `Sharded::ByFirstPart` if their keys begin with the owner",
    );
    pub(crate) const UNIQUE_VALUES: Self = Self::blocking(
        "unique-values",
        "these claims and releases are in no shard's lines, so each value is free again; place their index in \
         the `Shards` and declare `.portable_events::<UniqueValue>()`, or claim the values again on the shards",
    );
    pub(crate) const ENCRYPTED: Self = Self::blocking(
        "encrypted-events",
        "the keys of people stay here, so an import refuses these lines; export them with `--decrypt`",
    );
    pub(crate) const LATER_EVENTS: Self = Self::blocking(
        "later-events",
        "they were recorded after the export began; stop all clients, schedules and inboxes, and export again",
    );
    pub(crate) const OPEN_SAGAS: Self = Self::blocking(
        "open-sagas",
        "their further steps and compensations never run; let them end or cancel them, and export again",
    );
    pub(crate) const SENDS: Self = Self::blocking(
        "sends",
        "these sends, timers and dead letters never run; let them run, or send them again on the shards",
    );
    pub(crate) const UNDELIVERED: Self = Self::blocking(
        "undelivered-events",
        "these subscribers and bridges have not processed them, and skip imported events; let them catch up, retry \
         their dead letters, and export again",
    );

    pub(crate) const SCHEDULES: Self = Self::notice(
        "schedules",
        "each begins anew on each shard that declares it, and an occurrence during the stop does not run",
    );
    pub(crate) const IDEMPOTENCY_KEYS: Self = Self::notice(
        "idempotency-keys",
        "a retry of these commands runs again on the shards; let the clients finish their retries before the stop",
    );
    pub(crate) const CURSORS: Self = Self::notice(
        "cursors",
        "these subscribers and outboxes skip the imported events, and get all that the shards record",
    );
    pub(crate) const REPEATING_SUBSCRIBERS: Self = Self::notice(
        "repeating-subscribers",
        "they have the option `imported_events`, so they get all events again, with new idempotency keys",
    );
    pub(crate) const INBOXES: Self = Self::notice(
        "inboxes",
        "their offsets and keys stay here, so they run each message again that their source still has",
    );
    pub(crate) const COPIES: Self = Self::notice(
        "copies",
        "the shards copy the events of these applications again, and subscribers get them again; import them \
         `.from_now()` to prevent that",
    );
    pub(crate) const IMPORTERS: Self = Self::notice(
        "importers",
        "these applications copy all events again from the shards, and their views would count them twice",
    );
    pub(crate) const PAUSES: Self = Self::notice("pauses", "this work is not paused on the shards");
    pub(crate) const FORGOTTEN: Self = Self::notice(
        "forgotten-streams",
        "their forgotten events are in no file, so the views of the shards lack them, and their versions begin again \
         at 1",
    );
    pub(crate) const TENANTS: Self = Self::notice(
        "tenants-of-streams",
        "they have no owner and their first events are forgotten, so each then belongs to the tenant of its first \
         exported event",
    );
    pub(crate) const ERASED_PEOPLE: Self = Self::notice(
        "erased-people",
        "only the shards with their events learn of the erasure, and the others would record new data of them; repeat \
         `people erase` after the import",
    );
    pub(crate) const BLIND_INDEXES: Self = Self::notice(
        "blind-indexes",
        "each shard has a new key, so the hashes in the events match nothing; hash the values again",
    );

    const fn blocking(name: &'static str, advice: &'static str) -> Self {
        Self { name, blocks_move: true, advice }
    }

    const fn notice(name: &'static str, advice: &'static str) -> Self {
        Self { name, blocks_move: false, advice }
    }
}

/// One [`LeftBehind`] for each kind that has occurred.
#[derive(Debug, Default)]
pub(crate) struct Tally(Vec<LeftBehind>);

impl Tally {
    /// Counts `count` things of one `kind`, for which `example` stands. It is empty if they have no names.
    pub(crate) fn add(&mut self, kind: &Kind, count: u64, example: &str) {
        if count > 0 {
            let entry = self.entry(kind);
            entry.count += count;
            add_example(&mut entry.examples, example);
        }
    }

    /// Counts an event of `stream` that is in no shard's lines. The claim of a unique value has a kind of its own, and
    /// its example is the name of its index, since the value may be an e-mail address.
    pub(crate) fn add_event(&mut self, stream: &StreamName, kind: &Kind, example: &str) {
        match stream.as_str().strip_prefix("catga.unique/") {
            Some(key) => self.add(&Kind::UNIQUE_VALUES, 1, key.split('/').next().unwrap_or(key)),
            None => self.add(kind, 1, example),
        }
    }

    /// Notes that there may be more things of `kind` than were counted.
    pub(crate) fn mark_partial(&mut self, kind: &Kind) {
        self.entry(kind).is_partial = true;
    }

    /// Adds what another tally has counted, perhaps on a node that knows more kinds than this build.
    pub(crate) fn merge(&mut self, others: Vec<LeftBehind>) {
        for other in others {
            let Some(entry) = self.0.iter_mut().find(|entry| entry.kind == other.kind) else {
                self.0.push(other);
                continue;
            };
            entry.count += other.count;
            entry.is_partial |= other.is_partial;
            for example in &other.examples {
                add_example(&mut entry.examples, example);
            }
        }
    }

    pub(crate) fn into_list(self) -> Vec<LeftBehind> {
        self.0
    }

    fn entry(&mut self, kind: &Kind) -> &mut LeftBehind {
        let known = self.0.iter().position(|entry| entry.kind == kind.name);
        let index = known.unwrap_or(self.0.len());
        if known.is_none() {
            self.0.push(LeftBehind {
                kind: kind.name.to_owned(),
                count: 0,
                is_partial: false,
                examples: Vec::new(),
                blocks_move: kind.blocks_move,
                advice: kind.advice.to_owned(),
            });
        }
        &mut self.0[index]
    }
}

fn add_example(examples: &mut Vec<String>, example: &str) {
    let is_new = examples.iter().all(|known| known != example);
    if is_new && !example.is_empty() && examples.len() < EXAMPLES_MAX {
        examples.push(example.to_owned());
    }
}
