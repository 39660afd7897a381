//! Reads who recorded an effect, for the tree of causes. It knows the keys and the records of jobs, and owns no state.

use catga_core::{Fault, Offset, Position, RecordedEvent, StreamName};
use catga_engine::RecordWrite;
use catga_journal::{EffectOutline, EffectSearch, HistoryReaders, Journal};

use crate::applications::copies::cursor::copied_from;
use crate::calls::ImportRecord;
use crate::command::admission::job_keys::OWNER;
use crate::command::lineage::Lineage;
use crate::command::sends::PassedCause;
use crate::command::stored::decode;
use crate::sagas;
use crate::sagas::OpenSaga;
use crate::scheduler::pointer;
use crate::sends;
use crate::sends::SendRecord;
use crate::sends::stored::StoredSend;
use crate::subscribers::{Delivered, EventReader, Subscriptions};
use crate::{APPLICATION_PREFIX, Node};

/// The reads of the tree of causes. All are local, so they work without a leader.
#[derive(Clone, Copy, Debug)]
pub struct Trails<'n>(pub &'n Node);

/// An effect, and what its records say about it.
#[derive(Clone, Debug)]
pub struct Trail {
    /// The effect.
    pub effect: EffectOutline,
    /// Who has recorded it.
    pub actor: Actor,
    /// The name and the command of each send that it makes.
    pub sends: Vec<(String, String)>,
    /// The sagas whose records it changes.
    pub sagas: Vec<StreamName>,
}

/// Who has recorded an effect, unless that is a saga.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Actor {
    /// A command. Its name is known only from its idempotency key.
    Command(Option<String>),
    /// A command from another application.
    Call {
        /// The name of the command.
        command: Option<String>,
        /// None for a job that has run as a user.
        application: Option<String>,
    },
    /// An attempt at a send.
    Send {
        /// The name of the send.
        name: String,
        /// False if the attempt has failed.
        is_done: bool,
    },
    /// The subscriber with this name.
    Subscriber(String),
    /// An import has copied the events.
    Copy {
        /// Their source.
        application: String,
        /// Their position there; none if the import is removed.
        position: Option<Position>,
    },
}

/// The name of the send, if `key` is that of its pointer.
fn pointed_send(key: &StreamName) -> Option<&str> {
    let is_of_send = key.as_str().strip_prefix(pointer::PREFIX)?.starts_with("send/");
    pointer::parse(key.as_str()).filter(|_| is_of_send).map(|(_, name)| name)
}

/// The command of a new send, and an empty text for the other writes that tell who has recorded an effect.
fn label(RecordWrite { key, value }: &RecordWrite) -> Option<String> {
    if key.as_str().starts_with(sends::PREFIX) {
        // A compaction empties the later writes of a send.
        if value.as_ref()?.is_empty() {
            return Some(String::new());
        }
        let record: SendRecord = decode(key, value.as_ref()?).ok()?;
        return Some(if record.sent_at.is_none() { record.command.name } else { String::new() });
    }
    let is_telling = pointed_send(key).is_some()
        || key.as_str().starts_with(sagas::PREFIX)
        || Subscriptions::of_cursor(key).is_some();
    is_telling.then(String::new)
}

/// What a compaction must keep for trees of causes, and for the causes that subscribers and importers get.
pub(crate) fn history_readers() -> HistoryReaders {
    let mut readers = HistoryReaders::default();
    readers.label = label;
    readers.needs_answer = PassedCause::is_in;
    readers
}

impl<'n> Trails<'n> {
    /// The journal of the node.
    pub fn journal(self) -> &'n dyn Journal {
        &*self.0.0.context.journal
    }

    /// The fields of the command in the `record` of a send.
    pub fn send_input(self, key: &StreamName, record: &bytes::Bytes) -> Option<serde_json::Value> {
        Some(crate::payload_json(&decode::<SendRecord>(key, record).ok()?.command.payload))
    }

    /// See [`Journal::find_effect`].
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn find(self, search: &mut EffectSearch) -> Result<Option<Trail>, Fault> {
        search.label = label;
        let Some(effect) = self.journal().find_effect(search).await? else { return Ok(None) };
        let records = || effect.records.iter();
        let new_sends = records().filter(|it| !it.label.is_empty());
        let sends = new_sends
            .map(|it| (it.key.as_str()[sends::PREFIX.len()..].to_owned(), it.label.clone()))
            .collect();
        let sagas = records().filter(|it| it.key.as_str().starts_with(sagas::PREFIX));
        let sagas = sagas.map(|it| it.key.clone()).collect();
        Ok(Some(Trail { actor: self.actor(&effect).await?, sends, sagas, effect }))
    }

    async fn actor(self, effect: &EffectOutline) -> Result<Actor, Fault> {
        let records = || effect.records.iter();
        if let Some(name) =
            records().filter(|it| it.is_deleted).find_map(|it| pointed_send(&it.key))
        {
            // A failed attempt writes the record again. That of a large send only moves the pointer.
            let label = records().rfind(|it| it.key == sends::key(name)).map(|it| &it.label);
            let has_pointer =
                records().any(|it| !it.is_deleted && pointed_send(&it.key) == Some(name));
            let is_done = label.map_or(!has_pointer, |command| !command.is_empty());
            return Ok(Actor::Send { name: name.to_owned(), is_done });
        }
        if let Some(name) = records().find_map(|it| Subscriptions::of_cursor(&it.key)) {
            return Ok(Actor::Subscriber(name));
        }
        if let Some((application, offset)) = effect.events.last().and_then(copied_from) {
            let imports = ImportRecord::all(self.journal()).await?;
            let import = imports.into_iter().find(|(name, ..)| *name == application);
            let position = import.and_then(|(.., record)| record.incarnation);
            let position =
                position.map(|incarnation| Position { incarnation, partition: 0, offset });
            return Ok(Actor::Copy { application, position });
        }
        let scope = effect.key.as_ref().and_then(|key| key.scope.rsplit_once('\n'));
        let (owner, command) = scope.unzip();
        let mut callers = [owner, effect.metadata.principal.as_deref()].into_iter().flatten();
        let application = callers.find_map(|it| it.strip_prefix(APPLICATION_PREFIX));
        let command = command.map(str::to_owned);
        let application = application.map(str::to_owned);
        let is_call = application.is_some() || owner == Some(OWNER);
        Ok(match is_call && effect.metadata.causation.is_none() {
            true => Actor::Call { command, application },
            false => Actor::Command(command),
        })
    }

    /// The offset of the awaited event and the code of the error, if `event` has a result of `command` with these.
    pub fn result(
        self,
        event: &RecordedEvent,
        command: Option<&str>,
    ) -> (Option<Offset>, Option<&'static str>) {
        sagas::result_in(event, command, &self.0.0.jobs.scheduler.catalog).unwrap_or_default()
    }

    /// The saga with this stream; none if it has ended.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn saga(self, stream: &StreamName) -> Result<Option<OpenSaga>, Fault> {
        OpenSaga::read(self.journal(), stream).await
    }

    /// The state of the send that the effect at `sent_at` has made; none if it has run, or was replaced or removed.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn send(self, name: &str, sent_at: Offset) -> Result<Option<Delivered>, Fault> {
        let send = StoredSend::read(self.journal(), name).await?;
        let send = send.filter(|it| it.record.sent_at.unwrap_or(it.offset.0) == sent_at.0);
        Ok(send.map(|StoredSend { record, .. }| match record.failures.attempts {
            0 => Delivered::Due,
            attempts => Delivered::Failed {
                attempts,
                is_dead_letter: record.is_dead_letter(),
                error: record.failures.last_error,
            },
        }))
    }

    /// The subscribers and outboxes of this node.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn readers(self) -> Result<Vec<EventReader>, Fault> {
        self.0.0.subscriptions.readers(&self.0.0.context).await
    }

    /// The position of the backup of each restore that has led to this journal, oldest first.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn restores(self) -> Result<Vec<Position>, Fault> {
        Ok(Lineage::read(self.journal()).await?.restores())
    }

    /// Decrypts a recorded error text, unless an erasure has hidden it.
    pub fn shown(self, mut error: String) -> String {
        self.0.0.context.error_texts.show(&mut error);
        error
    }
}
