//! Registrations: records that say which changed schemas may be in the journal. Each precedes the first event of
//! its schema.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use catga_core::{Fault, FaultCode, NO_CONTEXT, Position, StreamName};
use catga_journal::{Journal, RecordWatch};
use parking_lot::{Mutex, MutexGuard};
use prost::Message;

use super::Releases;
use super::schema::Schema;
use crate::command::admission::PayloadHashes;
use crate::command::commit::Writes;
use crate::command::releases::ReleaseGate;

const LOG_TARGET: &str = "catga_runtime::command::releases::registrations";

const PREFIX: &str = "catga.schema/";

const PAGE: usize = 256;

pub(crate) fn is_registration(key: &StreamName) -> bool {
    key.as_str().starts_with(PREFIX)
}

#[derive(Debug)]
pub(super) struct Registrations {
    pub(super) watch: Arc<RecordWatch>,
    changes: Mutex<Changes>,
    /// Lets one task read the registrations for all waiting tasks.
    reading: tokio::sync::Mutex<()>,
}

/// Counts the notifications of the watch.
#[derive(Debug)]
struct Changes {
    notified: u64,
    /// The value of `notified` when the last complete read began.
    read: u64,
}

impl Registrations {
    pub(super) fn new(journal: &dyn Journal) -> Self {
        let changes = Mutex::new(Changes { notified: 1, read: 0 });
        Self { watch: journal.watch_records(PREFIX), changes, reading: ().into() }
    }

    /// The number of notifications, if the registrations must be read.
    pub(super) fn unread(&self) -> Option<u64> {
        let mut changes = self.changes();
        changes.notified += u64::from(self.watch.take_lowest().is_some());
        (changes.notified > changes.read).then_some(changes.notified)
    }

    fn changes(&self) -> MutexGuard<'_, Changes> {
        self.changes.lock()
    }
}

impl Releases {
    /// Reads the registrations if they have changed.
    pub(crate) async fn read_registrations(&self, journal: &dyn Journal) -> Result<(), Fault> {
        let Some(registrations) = &self.registrations else { return Ok(()) };
        if registrations.unread().is_none() {
            return Ok(());
        }
        let _reading = registrations.reading.lock().await;
        if let Some(notified) = registrations.unread() {
            Box::pin(self.read_all_registrations(journal)).await?;
            registrations.changes().read = notified;
        }
        Ok(())
    }

    pub(super) async fn read_all_registrations(&self, journal: &dyn Journal) -> Result<(), Fault> {
        let mut registered = Vec::new();
        let mut next = Some(PREFIX.to_owned());
        while let Some(from) = next {
            let page = journal.records(PREFIX, &from, PAGE).await?;
            for (key, record) in page.records {
                let schema = Schema::decode(record.value).map_err(|error| {
                    Fault::internal(format!("cannot decode the record {key}: {error}"))
                })?;
                if let Some(own) = self.own.misses(&schema).filter(|_| self.outdated().is_none()) {
                    let incarnation = journal.incarnation();
                    let offset = record.offset;
                    let at = Position { incarnation, partition: 0, offset };
                    let _ = self.outdated.set(outdated(own, &schema, at));
                }
                registered.push(schema);
            }
            next = page.next;
        }
        let has_unregistered =
            self.own.schemas.iter().any(|it| it.is_changed() && !it.is_among(&registered));
        self.change(|state| state.registered = registered);
        self.has_unregistered.store(has_unregistered, Ordering::Release);
        Ok(())
    }

    pub(super) fn is_registered(&self, schema: &Schema) -> bool {
        schema.is_among(&self.state.lock().registered)
    }
}

fn outdated(own: &Schema, newer: &Schema, at: Position) -> Fault {
    let message = format!(
        "the journal has {newer} from position {at} on, and this release reads only up to {own}: start the newer \
         release"
    );
    tracing::error!(target: LOG_TARGET, "{message}");
    Fault::new(FaultCode::UpgradePending, message)
}

impl ReleaseGate {
    /// Records the registration of `schema`, unless it exists.
    pub(super) async fn register(&self, schema: &Schema) -> Result<(), Fault> {
        let releases = &self.releases;
        let _turn = releases.registering.lock().await;
        releases.read_registrations(&*self.node.journal).await?;
        if releases.is_registered(schema) {
            return Ok(());
        }
        let mut writes = Writes::default();
        let key = format!("{PREFIX}{}/{}", schema.name, schema.version);
        writes.put(StreamName::from_stored(key), schema.encode_to_vec().into());
        if self.node.runs_here() || self.balancer.balance.is_some() {
            self.committer.commit_writes(writes, &NO_CONTEXT).await?;
        } else {
            let mut call = self
                .admission
                .admit("a registration", &[], PayloadHashes::default(), &NO_CONTEXT)
                .await?;
            self.committer.append_writes(&mut call, writes, &NO_CONTEXT).await?;
        }
        match &releases.registrations {
            // The watch may be notified after the verdict.
            Some(registrations) => registrations.watch.written(PREFIX),
            None => releases.read_all_registrations(&*self.node.journal).await?,
        }
        tracing::info!(target: LOG_TARGET, %schema, "recording the first event of a changed schema");
        Ok(())
    }
}
