//! Reads and writes *registrations*: the records that say which changed schemas may be in the journal. A schema is
//! *changed* if its version is above 1, or if its type declares a past schema (a former name or version).
//!
//! The record `catga.schema/order.placed/3` is written before the first `order.placed` of version 3. A node that reads
//! only version 2 finds the record, and marks itself as outdated instead of skipping or misreading the event.

use std::sync::Arc;
use std::sync::atomic::Ordering;

use catga_journal::{Journal, RecordWatch};
use catga_vocabulary::{Fault, FaultCode, NO_CONTEXT, Position, StreamName};
use parking_lot::Mutex;
use prost::Message;

use super::schema::Schema;
use super::{ReleaseGate, Releases};
use crate::command::admission::PayloadHashes;
use crate::command::commit::Writes;

/// The key of a registration is this prefix, followed by `NAME/VERSION`.
const PREFIX: &str = "catga.schema/";

/// How many registrations one read returns at most.
const PAGE: usize = 256;

/// True if `key` is the key of a registration.
pub(crate) fn is_registration(key: &StreamName) -> bool {
    key.as_str().starts_with(PREFIX)
}

/// Tracks whether a registration has been written since this node last read them all.
#[derive(Debug)]
pub(super) struct Registrations {
    /// The journal notifies this watch of each registration that it applies.
    pub(super) watch: Arc<RecordWatch>,
    notifications: Mutex<Notifications>,
    /// Held during a read of the registrations, so that one task reads them for all tasks that wait.
    reading: tokio::sync::Mutex<()>,
}

/// Counts the notifications of the watch. The watch hands out each notification only once, to one task. With these
/// counters, all tasks see it as pending until a read of the registrations has succeeded.
#[derive(Debug)]
struct Notifications {
    received: u64,
    /// The value of `received` when the last complete read began.
    handled: u64,
}

impl Registrations {
    pub(super) fn new(journal: &dyn Journal) -> Self {
        // One notification is pending from the start, so that the existing registrations are read.
        let notifications = Mutex::new(Notifications { received: 1, handled: 0 });
        let watch = journal.watch_records(PREFIX);
        Self { watch, notifications, reading: tokio::sync::Mutex::new(()) }
    }

    /// `None` if the last read of the registrations is still current. Otherwise returns the number of notifications so
    /// far, which the caller stores in `handled` after it has read them again.
    pub(super) fn unread(&self) -> Option<u64> {
        let mut notifications = self.notifications.lock();
        if self.watch.take_lowest().is_some() {
            notifications.received += 1;
        }
        (notifications.received > notifications.handled).then_some(notifications.received)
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
        // Another task may have read them while this one waited for the lock.
        if let Some(received) = registrations.unread() {
            Box::pin(self.read_all_registrations(journal)).await?;
            registrations.notifications.lock().handled = received;
        }
        Ok(())
    }

    /// Reads all registrations, and marks this node as outdated if it cannot read one of their schemas.
    pub(super) async fn read_all_registrations(&self, journal: &dyn Journal) -> Result<(), Fault> {
        let mut registered = Vec::new();
        let mut next = Some(PREFIX.to_owned());
        while let Some(from) = next {
            let page = journal.records(PREFIX, &from, PAGE).await?;
            for (key, record) in page.records {
                let schema = Schema::decode(record.value).map_err(|error| {
                    Fault::internal(format!("cannot decode the record {key}: {error}"))
                })?;
                if let Some(own) = self.own.misses(&schema)
                    && self.outdated().is_none()
                {
                    let incarnation = journal.incarnation();
                    let position = Position { incarnation, partition: 0, offset: record.offset };
                    let _ = self.outdated.set(report_outdated(own, &schema, position));
                }
                registered.push(schema);
            }
            next = page.next;
        }

        let has_unregistered =
            self.own.schemas.iter().any(|own| own.is_changed() && !own.is_among(&registered));
        self.change_state(|state| state.registered = registered);
        self.has_unregistered.store(has_unregistered, Ordering::Release);
        Ok(())
    }

    /// True if `schema` had a registration when this node last read them.
    pub(super) fn is_registered(&self, schema: &Schema) -> bool {
        schema.is_among(&self.state.lock().registered)
    }
}

/// Logs that this node is outdated, and returns the same message as a fault. This release reads only up to the schema
/// `own`. The schema `newer` was registered at the position `at`.
fn report_outdated(own: &Schema, newer: &Schema, at: Position) -> Fault {
    let message = format!(
        "the journal has {newer} from position {at} on, and this release reads only up to {own}: start the newer \
         release"
    );
    tracing::error!("{message}");
    Fault::new(FaultCode::UpgradePending, message)
}

impl ReleaseGate {
    /// Records the registration of `schema`, unless it exists.
    ///
    /// The registration is committed before the first event, in an effect of its own. A watch is notified only after an
    /// effect has become readable. If both were in one effect, a reader could skip the event before it learns of the
    /// registration.
    pub(super) async fn register(&self, schema: &Schema) -> Result<(), Fault> {
        let releases = &self.releases;
        let _registering = releases.registering.lock().await;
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
            // A follower that is not balanced commits nothing itself, so it forwards the record to the leader.
            let mut call = self
                .admission
                .admit("a registration", &[], PayloadHashes::default(), &NO_CONTEXT)
                .await?;
            self.committer.append_writes(&mut call, writes, &NO_CONTEXT).await?;
        }

        match &releases.registrations {
            // Notify the watch by hand, so that the very next check sees the record. The journal's own notification may
            // arrive later than the verdict.
            Some(registrations) => registrations.watch.written(PREFIX),
            None => releases.read_all_registrations(&*self.node.journal).await?,
        }
        tracing::info!(%schema, "recording the first event of a changed schema");
        Ok(())
    }
}
