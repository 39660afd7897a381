use std::sync::Arc;

use catga_vocabulary::{MessageId, Offset, SessionId, Timestamp};

use crate::condition;
use crate::keys::{KeyAlias, Keys};
use crate::last_events::LastEvents;
use crate::rolling::RollingHash;
use crate::session::{IdRecord, SequenceState};
use crate::sessions::Sessions;
use crate::{
    Applied, Directive, Effect, Entry, IdempotencyKey, InvalidEffect, KeyHead, Limits, Lookup,
    MemoryState, RecordHead, Remembered, RememberedKeys, SessionInfo, State, Verdict,
};

/// The newest engine version that this release supports.
///
/// | version | change |
/// |---|---|
/// | 1 | the first |
/// | 2 | [`Directive::CloseSession`] |
/// | 3 | effects contain the digest of their command ([`Effect::digest`]) |
/// | 4 | the history keeps the whole [metadata](crate::Metadata) of a command |
/// | 5 | [`KEYS_IN_STATE`]; journals forget events, and compact their histories |
/// | 6 | journals compress and merge segments, drop overwritten records, and write the second format of backups |
/// | 7 | the journal has a secret, for the ids of subscribers and the hashes of private fields |
/// | 8 | [`EVENT_CONDITIONS`] |
pub const ENGINE_VERSION: u32 = 8;

/// The oldest engine version that this release writes. It reads the entries of all versions.
///
/// A starting node raises an older journal to this version, and every new entry has at least this version. So no code
/// needs to ask whether a feature up to this version is active.
pub const OLDEST_WRITTEN_ENGINE_VERSION: u32 = 8;

/// The highest engine version that this build can apply, which is [`ENGINE_VERSION`] in a release.
///
/// With the feature `failpoints` it is the next version, which changes no rule. Tests activate that version.
pub const HIGHEST_ENGINE_VERSION: u32 = ENGINE_VERSION + cfg!(feature = "failpoints") as u32;

/// The first engine version whose idempotency keys are in the [`State`], each with its own expiry time.
pub const KEYS_IN_STATE: u32 = 5;

/// The first engine version that knows the last event of each name, for
/// [`EventsQuiet`](catga_vocabulary::Condition::EventsQuiet). Before its activation, that condition never holds.
pub const EVENT_CONDITIONS: u32 = 8;

/// The engine version of a journal that no node has raised yet.
pub const FIRST_ENGINE_VERSION: u32 = 1;

/// The state machine. It applies entries in log order and decides which effects are recorded.
///
/// All nodes that apply the same entries with the same [`Limits`] reach the same verdicts and the same state.
#[derive(Clone, Debug)]
pub struct Engine<S> {
    pub(crate) state: S,
    pub(crate) limits: Limits,
    pub(crate) version: u32,
    pub(crate) offset: Offset,
    /// Journal time: the sum of [`Entry::elapsed_ms`].
    pub(crate) time_ms: u64,
    pub(crate) wall: Timestamp,
    pub(crate) sessions: Sessions,
    pub(crate) keys: Keys,
    pub(crate) last_events: LastEvents,
    pub(crate) rolling: RollingHash,
}

/// This release cannot apply the entry. The engine is unchanged, and the node must stop.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum ApplyError {
    /// The entry needs a newer engine version.
    #[error(
        "the entry needs engine version {entry}, and this release supports versions up to \
         {ENGINE_VERSION}"
    )]
    NewerEngine {
        /// The required version.
        entry: u32,
    },
}

impl<S: State> Engine<S> {
    /// A new engine with the empty `state`.
    pub fn new(state: S, limits: Limits) -> Self {
        Self {
            state,
            limits,
            version: FIRST_ENGINE_VERSION,
            offset: Offset::ZERO,
            time_ms: 0,
            wall: Timestamp::default(),
            sessions: Sessions::default(),
            keys: Keys::default(),
            last_events: LastEvents::default(),
            rolling: RollingHash::new(0),
        }
    }

    /// Copies the engine without its heads, which is cheap, to write a checkpoint while this engine keeps applying
    /// entries.
    pub fn without_heads(&self) -> Engine<MemoryState> {
        Engine {
            state: MemoryState::new(),
            limits: self.limits,
            version: self.version,
            offset: self.offset,
            time_ms: self.time_ms,
            wall: self.wall,
            sessions: self.sessions.clone(),
            keys: self.keys.clone(),
            last_events: self.last_events.clone(),
            rolling: self.rolling.clone(),
        }
    }

    /// Failpoint: forgets all recorded ids and keys.
    #[cfg(feature = "failpoints")]
    pub fn forget_what_counted(&mut self) {
        self.sessions = Sessions::default();
        self.keys = Keys::default();
    }

    /// Failpoint: forgets the latest wall time.
    #[cfg(feature = "failpoints")]
    pub fn forget_wall(&mut self) {
        self.wall = Timestamp::default();
    }

    /// Failpoint: changes the journal time.
    #[cfg(feature = "failpoints")]
    pub fn set_time_ms(&mut self, time_ms: u64) {
        self.time_ms = time_ms;
    }

    /// Applies the effects of the entry in order.
    ///
    /// `raw` is the encoded entry from the log, for [`hash`](Self::hash). `out` is cleared first.
    ///
    /// # Errors
    /// When the entry needs a newer engine version. The engine is unchanged then.
    pub fn apply(
        &mut self,
        entry: &Entry,
        raw: &[u8],
        out: &mut Applied,
    ) -> Result<(), ApplyError> {
        out.clear();
        if entry.engine > HIGHEST_ENGINE_VERSION {
            return Err(ApplyError::NewerEngine { entry: entry.engine });
        }
        self.time_ms = self.time_ms.saturating_add(entry.elapsed_ms);
        self.wall = self.wall.max(entry.wall);
        self.keys.purge(self.time_ms, &self.limits);
        self.state.expire_keys(self.time_ms);
        self.rolling.begin(raw);
        let before = self.offset;
        for (place, effect) in entry.effects.iter().enumerate() {
            let verdict = match self.decide(place, effect, entry.engine) {
                Ok(()) => self.record(place, effect, entry.engine, out),
                Err(verdict) => verdict,
            };
            self.rolling.verdict(verdict);
            out.verdicts.push(verdict);
        }
        self.rolling.end(self.offset > before);
        Ok(())
    }

    /// Looks a command up, before its handler runs.
    ///
    /// The key may be remembered for longer than the id. An id of session zero, which opens a session, is always
    /// new; see [`opened`](Self::opened).
    pub fn lookup(&self, id: MessageId, key: Option<&IdempotencyKey>, payload_hash: u64) -> Lookup {
        let by_id =
            if id.session == SessionId(0) { Lookup::New } else { self.by_id(id, payload_hash) };
        or_by_key(by_id, || self.key(key?), payload_hash)
    }

    /// The offset at which a command with this id or key is recorded, with any payload.
    pub fn recorded(&self, id: MessageId, key: Option<&IdempotencyKey>) -> Option<Offset> {
        let session = self.sessions.get(id.session);
        match session.map(|session| session.find(id.sequence, self.time_ms, &self.limits)) {
            Some(SequenceState::Recorded(recorded)) => Some(recorded.offset),
            _ => self.key(key?).map(|head| head.offset),
        }
    }

    /// The offset at which this start of the node opened its session. The last 64 starts of each node are
    /// remembered.
    pub fn opened(&self, node: &str, nonce: u64) -> Option<Offset> {
        self.sessions.opened(node, nonce)
    }

    /// The message id of a remembered key.
    pub fn alias(&self, key: &IdempotencyKey) -> Option<MessageId> {
        self.key(key).map(|head| head.id)
    }

    /// The journal time at which the key of `effect` expires, if the effect is recorded now.
    pub fn key_expiry_ms(&self, effect: &Effect) -> u64 {
        let own = Some(effect.key_retention_ms).filter(|own| *own > 0);
        self.time_ms.saturating_add(own.unwrap_or(self.limits.key_retention_ms))
    }

    /// The number of keys from before [`KEYS_IN_STATE`], and how many of them expire within `ahead_ms`.
    ///
    /// A node checks its limit before it proposes a command with a new key. The engine itself has no limit,
    /// since nodes may be configured differently.
    pub fn keys(&self, ahead_ms: u64) -> RememberedKeys {
        let then_ms = self.time_ms.saturating_add(ahead_ms);
        self.keys.remembered(then_ms, &self.limits)
    }

    /// The number of recorded effects.
    pub fn offset(&self) -> Offset {
        self.offset
    }

    /// Journal time in milliseconds, measured by the monotonic clocks of the leaders.
    pub fn time_ms(&self) -> u64 {
        self.time_ms
    }

    /// The latest wall time of all entries.
    pub fn wall(&self) -> Timestamp {
        self.wall
    }

    /// The rolling hash of all entries with recorded effects and of their results: verdicts, event versions and
    /// records. Two nodes at the same offset have equal hashes if and only if (up to 64-bit collisions) their
    /// states are equal.
    pub fn hash(&self) -> u64 {
        self.rolling.hash()
    }

    /// The active engine version.
    pub fn version(&self) -> u32 {
        self.version
    }

    /// The current heads.
    pub fn state(&self) -> &S {
        &self.state
    }

    /// The heads, for a journal that loads them from disk before it applies an entry.
    pub fn state_mut(&mut self) -> &mut S {
        &mut self.state
    }

    /// Replaces the heads by the result of `keep`, for a journal that stores them itself.
    pub fn with_state<T: State>(self, keep: impl FnOnce(S) -> T) -> Engine<T> {
        let Self {
            state,
            limits,
            version,
            offset,
            time_ms,
            wall,
            sessions,
            keys,
            last_events,
            rolling,
        } = self;
        let state = keep(state);
        Engine {
            state,
            limits,
            version,
            offset,
            time_ms,
            wall,
            sessions,
            keys,
            last_events,
            rolling,
        }
    }

    /// The retention limits for ids and keys.
    pub fn limits(&self) -> Limits {
        self.limits
    }

    /// The number of remembered sessions, ids and keys.
    pub fn remembered(&self) -> Remembered {
        let mut remembered = Remembered { keys: self.keys.len(), ..Remembered::default() };
        for (_, session) in self.sessions.iter() {
            remembered.sessions += 1;
            remembered.ids += session.ids.len();
            remembered.kept += session.kept.len();
        }
        remembered
    }

    /// Describes an open session; none if it is not open.
    pub fn session(&self, id: SessionId) -> Option<SessionInfo> {
        self.sessions.info(id, self.time_ms, &self.limits)
    }

    /// The names of the nodes that have a session.
    pub fn nodes(&self) -> impl Iterator<Item = &Arc<str>> {
        self.sessions.nodes()
    }

    /// Looks for a duplicate of the effect and checks its conditions. Returns the verdict as an error, unless
    /// the effect can be recorded.
    fn decide(&self, place: usize, effect: &Effect, engine: u32) -> Result<(), Verdict> {
        // Compares with the entry's version, not this build's, so that all nodes reach the same verdict.
        if effect.directive.as_ref().is_some_and(|asks| asks.engine_version() > engine) {
            return Err(Verdict::Invalid(InvalidEffect::EngineVersion));
        }
        let by_id = match &effect.directive {
            Some(Directive::OpenSession { node, nonce }) => self.by_start(effect.id, node, *nonce),
            _ => self.by_id(effect.id, effect.payload_hash),
        };
        let head = || {
            let key = effect.key.as_ref()?;
            self.live_key(key, self.state.get_entry_key(place, key))
        };
        match or_by_key(by_id, head, effect.payload_hash) {
            Lookup::New => {}
            Lookup::Known { offset } => return Err(Verdict::Duplicate { of: offset }),
            Lookup::PayloadMismatch => {
                return Err(Verdict::Invalid(InvalidEffect::PayloadMismatch));
            }
            Lookup::Expired => return Err(Verdict::Invalid(InvalidEffect::Expired)),
        }
        for (condition, index) in effect.conditions.iter().zip(0..) {
            condition::check(condition, self)
                .map_err(|at| Verdict::Conflict { condition: index, at })?;
        }
        Ok(())
    }

    fn record(&mut self, place: usize, effect: &Effect, engine: u32, out: &mut Applied) -> Verdict {
        let offset = self.offset.next();
        self.offset = offset;
        self.write_events(effect, offset, out);
        for write in &effect.records {
            self.rolling.record(&write.key, write.value.as_ref(), offset);
            let head = write.value.clone().map(|value| RecordHead { offset, value });
            self.state.put_record(&write.key, head);
        }
        let payload_hash = effect.payload_hash;
        if let Some(session) = self.sessions.get_mut(effect.id.session) {
            session.record(effect.id.sequence, IdRecord { offset, payload_hash });
            session.raise(effect.low_water, &effect.kept, self.time_ms, &self.limits);
        }
        if let Some(key) = &effect.key {
            let id = effect.id;
            if engine >= KEYS_IN_STATE {
                let expires_ms = self.key_expiry_ms(effect);
                self.state.put_entry_key(
                    place,
                    key,
                    KeyHead { id, offset, payload_hash, expires_ms },
                );
            } else {
                let alias = KeyAlias { id, offset, payload_hash, since_ms: self.time_ms };
                self.keys.record(Arc::new(key.clone()), alias);
            }
        }
        match &effect.directive {
            Some(Directive::OpenSession { node, nonce }) => {
                self.sessions.open(node, *nonce, offset);
            }
            Some(Directive::RaiseEngine { to }) => {
                // No node has noted the names of earlier events, so each may have had any name.
                if self.version < EVENT_CONDITIONS && *to >= EVENT_CONDITIONS {
                    self.last_events.of_others = offset;
                }
                self.version = self.version.max(*to);
            }
            Some(Directive::CloseSession { node }) => self.sessions.close(node),
            None => {}
        }
        Verdict::Counted { offset }
    }

    fn write_events(&mut self, effect: &Effect, offset: Offset, out: &mut Applied) {
        for event in &effect.events {
            let former = self.state.append(&event.stream, offset, effect.attempt);
            let version = former.version + 1;
            for tag in &event.tags {
                self.state.put_tag(tag, offset);
            }
            if self.version >= EVENT_CONDITIONS {
                self.last_events.note(&event.name, offset);
            }
            out.versions.push(version);
            out.previous.push(former.offset);
            self.rolling.version(version);
        }
    }

    fn by_id(&self, id: MessageId, payload_hash: u64) -> Lookup {
        let Some(session) = self.sessions.get(id.session) else {
            return Lookup::Expired;
        };
        match session.find(id.sequence, self.time_ms, &self.limits) {
            SequenceState::New => Lookup::New,
            SequenceState::Recorded(recorded) => recall(recorded, payload_hash),
            SequenceState::Expired => Lookup::Expired,
        }
    }

    /// Looks up the node start that opens a session. No payload mismatch is possible, since the payload is the node
    /// and nonce.
    fn by_start(&self, id: MessageId, node: &str, nonce: u64) -> Lookup {
        if id != MessageId::new(SessionId(0), nonce) {
            return Lookup::Expired;
        }
        match self.sessions.opened(node, nonce) {
            Some(offset) => Lookup::Known { offset },
            None => Lookup::New,
        }
    }

    /// The command of a key that has not expired.
    fn key(&self, key: &IdempotencyKey) -> Option<KeyHead> {
        self.live_key(key, self.state.get_key(key))
    }

    /// As [`key`](Self::key), with the `head` that the state has.
    fn live_key(&self, key: &IdempotencyKey, head: Option<KeyHead>) -> Option<KeyHead> {
        head.filter(|head| head.is_live(self.time_ms)).or_else(|| {
            let KeyAlias { id, offset, payload_hash, since_ms } =
                *self.keys.find(key, self.time_ms, &self.limits)?;
            let expires_ms = since_ms.saturating_add(self.limits.key_retention_ms);
            Some(KeyHead { id, offset, payload_hash, expires_ms })
        })
    }
}

impl KeyHead {
    /// The lookup result for a command with this key and `payload_hash`.
    pub fn lookup(&self, payload_hash: u64) -> Lookup {
        recall(IdRecord { offset: self.offset, payload_hash: self.payload_hash }, payload_hash)
    }
}

/// Looks up the `head` of the idempotency key if the id is new or expired.
fn or_by_key(by_id: Lookup, head: impl FnOnce() -> Option<KeyHead>, payload_hash: u64) -> Lookup {
    match by_id {
        Lookup::New | Lookup::Expired => head().map_or(by_id, |head| head.lookup(payload_hash)),
        known => known,
    }
}

fn recall(recorded: IdRecord, payload_hash: u64) -> Lookup {
    if recorded.payload_hash == payload_hash {
        Lookup::Known { offset: recorded.offset }
    } else {
        Lookup::PayloadMismatch
    }
}
