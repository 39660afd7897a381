//! Finds out from the history which work has recorded an effect: a command, a job, a subscriber or another
//! application. The dashboard builds its tree of causes from this, which shows for example that an order has caused a
//! job, and that the job has caused a payment.
//!
//! An effect does not name its author, so this module infers the author from the records that the effect writes. An
//! effect that moves the cursor of a subscriber comes from that subscriber. Each job has a *pointer*, a record that
//! says when the job is due. An effect that deletes this pointer comes from an attempt at that job. The module keeps
//! no state.
//!
//! It also reads the details that the tree shows, such as the state of a job or a saga. And `history_readers` tells a
//! compaction what it must keep of old effects.

use catga_engine::RecordWrite;
use catga_journal::{EffectOutline, EffectSearch, HistoryReaders, Journal};
use catga_vocabulary::{Fault, Offset, Position, RecordedEvent, StreamName};

use super::NodeInner;
use crate::applications::copies::cursor::copied_from;
use crate::calls::ImportRecord;
use crate::calls::receipt::Receipt;
use crate::command::admission::work_keys;
use crate::command::jobs::PassedCause;
use crate::command::lineage::Lineage;
use crate::command::stored::decode;
use crate::jobs::stored::StoredJob;
use crate::jobs::{self, JobRecord};
use crate::sagas::{self, OpenSaga, SagaName, saga_named};
use crate::scheduler::pointer;
use crate::subscribers::cursors::records::RecordKeys;
use crate::subscribers::{Delivered, EventReader};
use crate::{APPLICATION_PREFIX, Node};

/// The reads from which a tree of causes is built. All of them are local, so they work without a leader.
#[derive(Clone, Copy, Debug)]
pub struct Trails<'n>(pub &'n Node);

/// An effect, with the work that has recorded it and the jobs that it affects.
#[derive(Clone, Debug)]
pub struct Trail {
    /// The effect.
    pub effect: EffectOutline,
    /// The work that has recorded the effect.
    pub actor: Actor,
    /// For each job that the effect creates: the name of the job, and the name of its command.
    pub sends: Vec<(String, String)>,
    /// The sagas whose records the effect changes.
    pub sagas: Vec<StreamName>,
    /// Set if this is the first effect of a job or a step of another application.
    pub sender: Option<JobSender>,
}

/// The job, step or compensation of another application that has led to an effect.
#[derive(Clone, Debug)]
pub struct JobSender {
    /// The calling application or shard.
    pub application: String,
    /// The name of the job, or that of the saga as `COMMAND/KEY[/PRINCIPAL]`.
    pub name: String,
    /// The saga; `None` for a job.
    pub saga: Option<SagaName>,
    /// True for the compensation of a step.
    pub is_compensation: bool,
}

/// The work that has recorded an effect. Sagas have no variant here; [`Trail::sagas`] names them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Actor {
    /// A command, with its name. The history has the name only if the command had an idempotency key.
    Command(Option<String>),
    /// A command from another application.
    Call {
        /// The name of the command.
        command: Option<String>,
        /// The calling application. `None` if the stored effect of a job or a step names only its user.
        application: Option<String>,
    },
    /// An attempt at a job.
    Send {
        /// The name of the job.
        name: String,
        /// False if the attempt has failed.
        is_done: bool,
    },
    /// The subscriber with this name.
    Subscriber(String),
    /// An import that has copied the events from another application.
    Copy {
        /// The application that the events come from.
        application: String,
        /// The position of the events in that application; `None` if the import has since been removed.
        position: Option<Position>,
    },
}

impl<'n> Trails<'n> {
    /// The journal of the node.
    pub fn journal(self) -> &'n dyn Journal {
        &*self.inner().context.journal
    }

    /// Decodes a job's `record`, and returns its command's fields as JSON; `None` if the record cannot be decoded.
    pub fn send_input(self, key: &StreamName, record: &bytes::Bytes) -> Option<serde_json::Value> {
        let record: JobRecord = decode(key, record).ok()?;
        Some(crate::payload_json(&record.command.payload))
    }

    /// Finds the next effect that matches `search`, as [`Journal::find_effect`] does, and works out what has recorded
    /// it.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn find(self, search: &mut EffectSearch) -> Result<Option<Trail>, Fault> {
        search.label = label;
        let Some(effect) = self.journal().find_effect(search).await? else { return Ok(None) };

        let mut sends = Vec::new();
        let mut sagas = Vec::new();
        for record in &effect.records {
            // The label of a new job is the name of its command; see `label` below.
            if !record.label.is_empty()
                && let Some(name) = record.key.as_str().strip_prefix(jobs::PREFIX)
            {
                sends.push((name.to_owned(), record.label.clone()));
            }
            if record.key.as_str().starts_with(sagas::PREFIX) {
                sagas.push(record.key.clone());
            }
        }

        let sender = Receipt::of_caller(&effect).map(|(application, receipt)| JobSender {
            application: application.to_owned(),
            saga: receipt.step.map(|_| saga_named(&receipt.name)),
            name: receipt.name,
            is_compensation: receipt.is_compensation,
        });
        let actor = self.actor(&effect).await?;
        Ok(Some(Trail { effect, actor, sends, sagas, sender }))
    }

    /// Infers which work has recorded `effect`. If it shows no sign of a job, a subscriber or an import, it is
    /// attributed to a command.
    async fn actor(self, effect: &EffectOutline) -> Result<Actor, Fault> {
        if let Some(attempt) = send_attempt(effect) {
            return Ok(attempt);
        }

        let mut keys = effect.records.iter().map(|record| &record.key);
        if let Some(subscriber) = keys.find_map(RecordKeys::subscriber_of) {
            return Ok(Actor::Subscriber(subscriber));
        }

        // An effect with copied events ends with an event that moves the cursor of the import.
        if let Some((application, offset)) = effect.events.last().and_then(copied_from) {
            let imports = ImportRecord::all(self.journal()).await?;
            let import = imports.into_iter().find(|import| import.name == application);
            let incarnation = import.and_then(|import| import.record.incarnation);
            let position =
                incarnation.map(|incarnation| Position { incarnation, partition: 0, offset });
            return Ok(Actor::Copy { application, position });
        }

        Ok(command_or_call(effect))
    }

    /// Reads the result of a saga's step, or the answer of the saga, from the saga's `event`. `command` is the command
    /// that gave the result; it is needed to find the code of a rejection.
    ///
    /// Returns a pair. The first part is the offset of the received event, if the step was a wait for an event. The
    /// second is the error code, if the result is a rejection or a fault. Both are `None` if `event` holds no result.
    pub fn result(
        self,
        event: &RecordedEvent,
        command: Option<&str>,
    ) -> (Option<Offset>, Option<&'static str>) {
        let catalog = &self.inner().scheduling.scheduler.catalog;
        sagas::result_in(event, command, catalog).unwrap_or_default()
    }

    /// The saga with this stream; `None` if it has ended.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn saga(self, stream: &StreamName) -> Result<Option<OpenSaga>, Fault> {
        OpenSaga::read(self.journal(), stream).await
    }

    /// The state of the job `name`, which was created by the effect at `sent_at`; `None` if that job has run, or was
    /// replaced or removed.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn send(self, name: &str, sent_at: Offset) -> Result<Option<Delivered>, Fault> {
        let Some(StoredJob { offset, record, .. }) = StoredJob::read(self.journal(), name).await?
        else {
            return Ok(None);
        };
        // Compare the offsets of creation, since a later job may have reused the name. `record.sent_at` is set only
        // when the record is rewritten. Until then, the record's own offset is that of its creation.
        let created_at = record.sent_at.unwrap_or(offset.0);
        if created_at != sent_at.0 {
            return Ok(None);
        }

        Ok(Some(match record.failures.attempts {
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
        let node = self.inner();
        node.subscriptions.readers(&node.context).await
    }

    /// The positions of the backups from which this journal has been restored, oldest first.
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn restores(self) -> Result<Vec<Position>, Fault> {
        Ok(Lineage::read(self.journal()).await?.restores())
    }

    /// Decrypts a recorded error text, unless it is hidden because it may quote a person who has since been erased.
    pub fn shown(self, mut error: String) -> String {
        self.inner().context.error_texts.show(&mut error);
        error
    }

    fn inner(self) -> &'n NodeInner {
        &self.0.0
    }
}

/// If an attempt at a job has recorded `effect`, returns that attempt. `None` if the effect deletes no job's pointer.
fn send_attempt(effect: &EffectOutline) -> Option<Actor> {
    let records = &effect.records;
    let mut deleted = records.iter().filter(|record| record.is_deleted);
    let name = deleted.find_map(|record| job_of_pointer(&record.key))?;

    // Work out whether the attempt has succeeded. A success deletes the job's record, but `label` leaves that deletion
    // out of `records`. So look for the signs of a failure instead.
    let send_key = jobs::key(name);
    let is_done = match records.iter().rfind(|record| record.key == send_key) {
        // A failed attempt writes the record again, with the empty label. Any other label is that of a new job with
        // the same name, which a successful attempt has created.
        Some(written) => !written.label.is_empty(),
        // The record was not rewritten. The attempt has still failed if it wrote a new pointer, since that is all that
        // a failed attempt at a large job writes.
        None => !records
            .iter()
            .any(|record| !record.is_deleted && job_of_pointer(&record.key) == Some(name)),
    };
    Some(Actor::Send { name: name.to_owned(), is_done })
}

/// The actor for a command's `effect`: `Actor::Call` if the command came from another application, and `Actor::Command`
/// otherwise.
fn command_or_call(effect: &EffectOutline) -> Actor {
    // The scope of an idempotency key has two lines: the owner of the key, and the name of the command.
    let scope = effect.key.as_ref().and_then(|key| key.scope.rsplit_once('\n'));
    let (key_owner, command) = scope.unzip();
    let command = command.map(str::to_owned);

    let principal = effect.metadata.principal.as_deref();
    let mut callers = [key_owner, principal].into_iter().flatten();
    let application = Receipt::of_caller(effect)
        .map(|(application, _)| application)
        .or_else(|| callers.find_map(|caller| caller.strip_prefix(APPLICATION_PREFIX)));
    let has_remote_caller = application.is_some() || key_owner == Some(work_keys::OWNER);

    // A command with a cause in this journal was sent from within this application, whoever its principal is.
    if has_remote_caller && effect.metadata.causation.is_none() {
        Actor::Call { command, application: application.map(str::to_owned) }
    } else {
        Actor::Command(command)
    }
}

/// The name of the job, if `key` is the key of a job's pointer.
fn job_of_pointer(key: &StreamName) -> Option<&str> {
    let after_prefix = key.as_str().strip_prefix(pointer::PREFIX)?;
    if !after_prefix.starts_with("send/") {
        return None;
    }
    Some(pointer::parse(key.as_str())?.name)
}

/// Chooses the writes that a search returns with an effect, by giving each a label, which may be empty. A write that
/// gets `None` is left out.
///
/// | write | label |
/// |---|---|
/// | the record of a new job | the name of the job's command |
/// | the record of a job that is written again | empty |
/// | the pointer of a job, the record of a saga, or the cursor of a subscriber | empty |
/// | the receipt of a job between two applications | the receipt |
fn label(write: &RecordWrite) -> Option<String> {
    let key = &write.key;
    if key.as_str().starts_with(jobs::PREFIX) {
        let value = write.value.as_ref()?;
        // The value is empty if this write was a rewrite of the job, and a compaction has dropped its value. Give it
        // the same empty label as before the compaction, without decoding it.
        if value.is_empty() {
            return Some(String::new());
        }
        let record: JobRecord = decode(key, value).ok()?;
        let is_new = record.sent_at.is_none();
        return Some(if is_new { record.command.name } else { String::new() });
    }

    let reveals_actor = job_of_pointer(key).is_some()
        || key.as_str().starts_with(sagas::PREFIX)
        || RecordKeys::subscriber_of(key).is_some();
    reveals_actor.then(String::new).or_else(|| Receipt::label(write))
}

/// Tells a compaction what it must keep of old effects: the writes that `label` selects, and the recorded answers that
/// carry the cause of an event. Subscribers and importing applications read those answers.
pub(crate) fn history_readers() -> HistoryReaders {
    let mut readers = HistoryReaders::default();
    readers.label = label;
    readers.needs_answer = PassedCause::is_in;
    readers
}
