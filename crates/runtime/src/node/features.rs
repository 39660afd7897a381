//! The methods of [`Node`] that lead to its features: the history, jobs, subscribers, dead letters, leases, other
//! applications, personal data and backups.
//!
//! The logic is in the folder of each feature. Most methods here only return the handle of a feature, as
//! [`Node::sagas`] returns [`Sagas`].

use std::path::Path;
use std::sync::Arc;

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_vocabulary::{
    Aggregate, Command, Context, Decryption, Fault, FaultCode, NewEvent, Offset, StreamEvent,
    StreamKey, StreamName, ViewSet,
};
use futures_util::future::join_all;
use futures_util::stream::BoxStream;

use super::Node;
use crate::applications::module_move::adopt;
use crate::applications::shards::saga_search;
use crate::base::late::Late;
use crate::base::tenant_rules::{TenantScope, refuse_tenant};
use crate::calls::origin;
use crate::command::Running;
use crate::command::people::{erase, person};
use crate::dead_letters::Letters;
use crate::jobs::schedules::Schedules;
use crate::maintenance::people::{find_person, rotate_keys};
use crate::read_models::states::DeclaredStates;
use crate::subscribers::SubscriberAdmin;
use crate::{
    Appending, Backup, BackupError, Backups, EventExport, EventImport, Events, Exports,
    HistoryCursor, ImportHandle, LeaseRequest, LeaseStatus, Listing, OwnerlessSubscriber, Pauses,
    People, RecordedCall, SagaHandle, Sagas, ScheduleStatus, Sends, StateHistory, States,
    StoredCatalog, SubscriberState, SubscriberStatus, Tenants, leases,
};

/// How many people's encryption keys `load_people` loads concurrently. Loading one may take a call to another shard.
const CONCURRENT_PEOPLE_MAX: usize = 16;

impl Node {
    /// Selects all recorded events. Filter them, then read them in pages or live.
    ///
    /// ```
    /// # use catga_vocabulary::{Event, Fault, Stream};
    /// # use catga_runtime::{HistoryCursor, Node};
    /// # async fn example<Order: Stream, Placed: Event>(node: Node) -> Result<(), Fault> {
    /// // The last 50 events of an order.
    /// let page = node.events().stream::<Order>("o-17").backwards().page(50).await?;
    /// for event in &page.events {
    ///     println!("{} {} by {:?}", event.meta.at, event.name, event.meta.principal);
    /// }
    ///
    /// // All placed orders, and then those that come.
    /// let mut placed = node.events().of::<Placed>().live();
    /// while let Some(event) = placed.next().await {
    ///     let placed: Placed = event?.decode().map_err(|error| Fault::internal(error.to_string()))?;
    /// }
    /// # Ok(())
    /// # }
    /// ```
    pub fn events(&self) -> Events {
        Events::all(self.0.clone(), self.1.link.clone())
    }

    /// Appends `events` to their stream without a handler, all of them or none. They must belong to one stream.
    ///
    /// No layer runs, and no aggregate is loaded. A retry with the same [key](crate::CallOptions::key) gets the first
    /// result.
    ///
    /// ```
    /// # use catga_runtime::{CallOptions, Node};
    /// # async fn example<E: catga_vocabulary::StreamEvent>(node: Node, paid: E) -> Result<(), catga_vocabulary::Fault> {
    /// let appended = node.append([paid]).expect(3).key("payment-17").await?;
    /// assert_eq!(appended.version, 4);
    /// # Ok(()) }
    /// ```
    pub fn append<E: StreamEvent>(
        &self,
        events: impl IntoIterator<Item = E>,
    ) -> Appending<'_, E::Stream> {
        Appending::new(&self.0, self.is_in_tx()).and(events)
    }

    /// Imports [portable events](crate::Builder::portable_events) from JSON lines, with their original times.
    ///
    /// The journal keeps the progress of the import under `name` for ever. A repeated import checks and skips the lines
    /// that are already recorded under that name, so give each input a name of its own. The input must begin with
    /// those lines, and may have further ones. A line for a stream that another import has written to needs
    /// [`append`](EventImport::append).
    ///
    /// Among several shards, the lines of an export are appended to no stream that has events from elsewhere: the
    /// import fails with `payload-mismatch`. `EventImport::check` and the command `events import-lines` check a whole
    /// file first, and a pipe batch by batch. That check ends at the first line without `stream`.
    pub fn import_events(&self, name: &str) -> EventImport<'static> {
        EventImport::to(Box::new(self.clone()), name)
    }

    /// Exports the [portable events](crate::Builder::portable_events) as JSON lines, which another journal can import.
    pub fn export_events(&self) -> EventExport {
        EventExport::new(self.clone())
    }

    /// As [`export_events`](Self::export_events), but divides the lines among the future `shards`, and reports what
    /// they will lack. It reads the events of all tenants. `docs/recipes/grow-to-shards.md` has the steps of a move.
    pub fn export_for_shards(&self, shards: &crate::Shards) -> crate::ShardExport {
        crate::ShardExport::from_source(Box::new(self.clone()), shards)
    }

    /// The states that the aggregate `key` has had.
    ///
    /// ```
    /// # use catga_vocabulary::Aggregate;
    /// # use catga_runtime::{Node, StateError};
    /// # async fn example<Order: Aggregate>(node: Node) -> Result<(), StateError> {
    /// use catga_runtime::At;
    ///
    /// let order = node.state::<Order>("o-17").at(At::Version(7)).await?;
    /// println!("so it was at {}", order.at);
    /// # Ok(())
    /// # }
    /// ```
    pub fn state<A: Aggregate>(&self, key: &(impl StreamKey + ?Sized)) -> StateHistory<A> {
        self.state_named::<A>(StreamName::of::<A>(key)).checked(&key)
    }

    /// As [`state`](Self::state), by the name of the stream.
    pub fn state_named<A: Aggregate>(&self, stream: StreamName) -> StateHistory<A> {
        StateHistory::new(self.0.clone(), stream, self.1.link.clone())
    }

    /// Reads the current aggregates `A` from outside of a service, as in a test or an axum handler.
    ///
    /// Its lists need the indexes of `A`, which the node keeps if a service has these [`States`], or if the builder
    /// [declares](crate::Builder::aggregate) the aggregate.
    pub fn states<A: Aggregate>(&self) -> States<A> {
        let declared = DeclaredStates::find::<A>(&self.0.states).cloned();
        let node: Arc<dyn Running> = self.0.clone();
        let declared = declared.unwrap_or_else(DeclaredStates::without_indexes::<A>);
        States::new(Late::of(&node), declared, self.1.link.clone())
    }

    /// The saga that the command `C` has begun under the idempotency key `key`, in the tenant of the current call.
    ///
    /// In an axum handler, it is the saga of the request's caller, or the program's if that caller has none.
    pub fn saga<C: Command>(&self, key: &str) -> SagaHandle<'_> {
        self.sagas().get(C::NAME, key, None).of_current_call()
    }

    /// Lists the open sagas, and finds one by the name of its command.
    pub fn sagas(&self) -> Sagas<'_> {
        Sagas(&self.0.scheduling.sagas)
    }

    /// The structure of each saga's function on this node, which the dashboard draws as a diagram.
    pub fn saga_outlines(&self) -> &[crate::SagaOutline] {
        &self.0.program.outlines
    }

    /// Shows the jobs that have not run, and retries or discards them.
    pub fn sends(&self) -> Sends<'_> {
        Sends(&self.0.scheduling.jobs)
    }

    /// Pauses, resumes and runs schedules, subscribers and jobs.
    pub fn pauses(&self) -> Pauses<'_> {
        Pauses(self)
    }

    /// The lease `name`: a lock that only one task in the cluster holds at a time. If the process of the holder is
    /// silent for `limits.lease_time`, another task can acquire the lease.
    ///
    /// ```
    /// # async fn print(page: &str, token: u64) {}
    /// # async fn example(node: catga::Node) -> Result<(), catga::Fault> {
    /// let lease = node.lease("printer").acquire().await?;
    /// print("a page", lease.token()).await; // The printer refuses lower tokens than it has seen.
    /// # Ok(()) }
    /// ```
    pub fn lease(&self, name: impl Into<String>) -> LeaseRequest {
        LeaseRequest { leases: self.0.leases.clone(), name: name.into() }
    }

    /// Lists at most `limit` leases of all nodes, from the name `from` on.
    ///
    /// # Errors
    /// `denied` in the call of a tenant. Also when the journal cannot be read.
    pub async fn leases(&self, from: &str, limit: usize) -> Result<Listing<LeaseStatus>, Fault> {
        refuse_tenant("leases")?;
        let journal = self.0.context.current_journal().await?;
        leases::list(journal, from, limit).await
    }

    /// The handle of this program's import from the other application `application`.
    pub fn import(&self, application: &str) -> ImportHandle {
        ImportHandle {
            node: Late::of(&self.0),
            application: application.to_owned(),
            accepts_incomplete: false,
        }
    }

    /// Shows the applications that copy events of this one.
    pub fn exports(&self) -> Exports<'_> {
        Exports(self)
    }

    /// Lists the schedules.
    ///
    /// ```
    /// # async fn example(node: catga::Node) -> Result<(), catga::Fault> {
    /// for schedule in node.schedules().await?.iter().filter(|schedule| schedule.next.is_none()) {
    ///     node.remove_schedule(&schedule.name).await?;
    /// }
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// When the journal cannot be read.
    pub async fn schedules(&self) -> Result<Vec<ScheduleStatus>, Fault> {
        Schedules(&self.0.scheduling.jobs).list().await
    }

    /// Removes the record of a schedule that the program no longer has.
    ///
    /// # Errors
    /// `not-found`, or `wrong-state` if this node has the schedule.
    pub async fn remove_schedule(&self, name: &str) -> Result<(), Fault> {
        Schedules(&self.0.scheduling.jobs).remove(name).await
    }

    /// Resumes the background work after the journal or its database has gone back, as after a restore. Until this
    /// call, no subscriber, outbox, inbox, job, schedule, saga or singleton runs, and no lease is granted.
    ///
    /// ```
    /// # async fn example(node: catga::Node) -> Result<(), catga::Fault> {
    /// node.resume_restored().await?;
    /// # Ok(()) }
    /// ```
    ///
    /// # Errors
    /// When the request was not recorded, or the original of a restored journal has made a backup since the restore.
    pub async fn resume_restored(&self) -> Result<(), Fault> {
        Box::pin(self.0.backups.admit_resume()).await?;
        // If the backup was made to move a module to another application, first drop the jobs that have not moved.
        Box::pin(adopt(&self.0.scheduling.calls)).await?;
        self.0.scheduling.scheduler.resume_restored().await
    }

    /// For `catga-testkit`: records an encoded event, for the current tenant.
    #[doc(hidden)]
    pub async fn publish_encoded(&self, event: NewEvent) -> Result<(), Fault> {
        self.0.commands.releases.catalog.admit_encoded(&event);
        self.0.commands.append_with_records(event, Vec::new()).await
    }

    /// Decrypts personal data, and erases people.
    pub fn people(&self) -> People {
        let running: Arc<dyn Running> = self.0.clone();
        People(Late::of(&running))
    }

    /// Assigns streams and people to a tenant, and removes what a tenant has.
    pub fn tenants(&self) -> Tenants<'_> {
        Tenants(&self.0.commands)
    }

    /// Whether the logs of this node may show the text of a fault, which may quote personal data.
    #[doc(hidden)]
    pub fn fault_texts(&self) -> catga_telemetry::FaultTexts {
        self.0.context.error_texts.in_logs()
    }

    /// The projections and tables that have not yet folded all effects up to `offset`.
    #[doc(hidden)]
    pub fn views_behind(&self, offset: Offset) -> ViewSet {
        self.0.commands.views().behind(offset)
    }

    /// True if the program has declared that it has tenants.
    #[doc(hidden)]
    pub fn has_tenants(&self) -> bool {
        self.0.context.has_tenants()
    }

    /// Erases the person whose id an operator has typed, in the tenant of the current call.
    #[doc(hidden)]
    pub fn erase_person<'a>(
        &'a self,
        id: &'a str,
        reason: &'a str,
    ) -> BoxFuture<'a, Result<(), Fault>> {
        Box::pin(async move {
            let commands = &self.0.commands;
            let scope = match TenantScope::current() {
                TenantScope::Of(None) => TenantScope::All,
                of_tenant => of_tenant,
            };
            let person_id = find_person(commands, id, &scope).await?;
            erase(commands, &person_id, &scope, reason).await
        })
    }

    /// Loads the people whose keys `decryption` still needs. Returns false if it needs none.
    #[doc(hidden)]
    pub async fn load_people(&self, decryption: &mut Decryption) -> Result<bool, Fault> {
        let missing = decryption.missing_values();
        for batch in missing.chunks(CONCURRENT_PEOPLE_MAX) {
            let loads = batch.iter().map(|(id, value)| person(&self.0.commands, id, value));
            let people = join_all(loads).await;
            for (person, missing_value) in people.into_iter().zip(batch) {
                decryption.add_for(missing_value, person?);
            }
        }
        Ok(!missing.is_empty())
    }

    /// Re-encrypts the keys of all people with the current root key, and returns how many changed. Erased people have
    /// no key. Once the former root key is destroyed, nothing that was encrypted with it can be decrypted, even in
    /// copies and backups.
    ///
    /// Runs on the leader. After an error, call it again to continue.
    #[doc(hidden)]
    pub async fn rotate_person_keys(&self) -> Result<u64, Fault> {
        rotate_keys(&self.0.commands).await
    }

    /// Adds a backup of the journal to a directory, which is created if it is missing. The node continues to
    /// serve.
    ///
    /// The backup is a consistent snapshot of everything that any node acknowledged before the call: history,
    /// recorded answers, keys, sessions, cursors and dead letters. Data of earlier backups in the directory
    /// is not copied again. Any node with a data directory can make one.
    ///
    /// ```no_run
    /// # async fn example(node: catga_runtime::Node) -> Result<(), catga_runtime::BackupError> {
    /// use catga_runtime::Backups;
    ///
    /// let backup = node.backup(Backups::new("/backups/shop").keep(7)).await?;
    /// println!("backup {}: all up to {}", backup.number, backup.position);
    /// # Ok(())
    /// # }
    /// ```
    ///
    /// # Errors
    /// When the node has no data directory, no leader confirms the head of the journal, another backup is
    /// being made in the directory, the directory contains other files, an I/O operation fails, or the data
    /// is damaged. The next attempt reuses what was copied.
    ///
    /// # Cancel safety
    /// Dropping the future does not stop a backup that has started copying.
    pub async fn backup(&self, into: impl Into<Backups>) -> Result<Backup, BackupError> {
        self.0.backups.make(into.into()).await
    }

    /// Streams a backup to the command `check --url`.
    #[doc(hidden)]
    pub async fn download_backup(&self) -> Result<BoxStream<'static, Bytes>, Fault> {
        self.0.backups.download().await
    }

    /// From now on, notes each erasure of a person in `dir`, a directory with backups of this journal. A restore from
    /// `dir` then repeats the erasures that came after its backup.
    ///
    /// A server with a backup directory calls this. A node also remembers the last 8 directories in which it has made a
    /// [backup](Self::backup), unless its data directory has moved. For any other, call this after each start.
    /// If an erasure cannot be noted, the health has the finding `work-failing`. But if `dir` has contained no backup
    /// since the node started, that failure is only logged as a warning.
    ///
    /// The node also repeats the erasures that the lists have and its journal lacks, at each start and after `resume`.
    /// If services share `dir`, each repeats only those of its own journal, and of journals that restores connect with
    /// it.
    pub fn list_erasures_in(&self, dir: impl AsRef<Path>) {
        self.list_erasures_beside(Backups::new(dir.as_ref()));
    }

    /// As [`list_erasures_in`](Self::list_erasures_in), also for a bucket whose options are set in code. A node cannot
    /// remember those, so call this after each start.
    pub fn list_erasures_beside(&self, backups: impl Into<Backups>) {
        // The flag says that the program has asked for this directory explicitly. It is false for a directory that gets
        // the erasures only because a backup was made there.
        let is_named = true;
        self.0.backups.erasures.list_in(&self.0.commands, backups.into(), is_named);
    }

    /// Where the [scheduled backups](crate::Builder::backup_every) go, if the node has a schedule.
    pub fn scheduled_backups(&self) -> Option<Backups> {
        self.0.backups.scheduled.get().cloned()
    }

    /// False if only an operator may create the directory of `backups`, since its volume may be missing.
    #[doc(hidden)]
    pub fn may_create_backups(&self, backups: &Backups) -> bool {
        self.0.backups.may_create(backups.dir())
    }

    /// Connects `backups` to the store that their URL names. Clones of the result share the connections to that store.
    #[doc(hidden)]
    pub fn locate_backups(&self, backups: impl Into<Backups>) -> Backups {
        self.0.context.locate_backups(backups.into())
    }

    /// Logs that a backup into `dir` could not be started, and counts that backup as failed.
    #[doc(hidden)]
    pub fn backup_not_started(&self, dir: &Path, why: &str) {
        tracing::error!(why, dir = %dir.display(), "no backup was made");
        let is_made = false;
        self.0.backups.count(is_made);
    }

    /// The status of each subscriber.
    pub fn subscribers(&self) -> Vec<SubscriberStatus> {
        let mut all = self.0.subscriptions.status(&self.0.commands);
        // The errors may be stored encrypted.
        for status in &mut all {
            if let SubscriberState::Retrying { error, .. } | SubscriberState::Paused { error } =
                &mut status.state
            {
                self.0.context.error_texts.show(error);
            }
        }
        all
    }

    /// Resumes a paused subscriber. Returns false if no subscriber of that name is paused on this node, or if this node
    /// was started with CATGA_HOLD_JOBS.
    pub fn resume_subscriber(&self, name: &str) -> bool {
        !self.0.context.supervisor.is_in_safe_mode() && self.0.subscriptions.resume(name)
    }

    /// As [`resume_subscriber`](Self::resume_subscriber), but only if the subscriber is
    /// [paused at](SubscriberStatus::paused_at) `event`.
    pub fn resume_subscriber_at(&self, name: &str, event: HistoryCursor) -> bool {
        !self.0.context.supervisor.is_in_safe_mode()
            && self.subscriber_admin().resume_at(name, event)
    }

    /// Resumes a subscriber that is paused at an event, without delivering that event. Returns false if no subscriber
    /// of that name is paused at an event on this node.
    ///
    /// With `each = "cluster"` the event becomes a dead letter. With `each = "node"` this node never gets it.
    ///
    /// This also works on a bridge that is not paused: the message or event that the bridge is retrying becomes a dead
    /// letter at its next failure. The same holds for a subscriber whose event waits because a circuit breaker is open.
    pub fn skip_event(&self, subscriber: &str) -> bool {
        self.subscriber_admin().skip_event(subscriber)
    }

    /// As [`skip_event`](Self::skip_event), but only if the subscriber is [paused at](SubscriberStatus::paused_at)
    /// `event`. So a repeated call skips no further event.
    pub fn skip_event_at(&self, subscriber: &str, event: HistoryCursor) -> bool {
        self.subscriber_admin().skip_event_at(subscriber, event)
    }

    /// Lists the subscribers and bridges that still have a cursor, although neither this node nor any running balanced
    /// node has them in its program. [Remove](Self::remove_subscriber) each, or
    /// [hand it over](Self::hand_over_subscriber).
    ///
    /// # Errors
    /// When no leader confirms the head of the journal.
    pub async fn ownerless_subscribers(&self) -> Result<Vec<OwnerlessSubscriber>, Fault> {
        self.subscriber_admin().ownerless_subscribers().await
    }

    /// Deletes the cursor and the dead letters of a subscriber or a bridge that the program no longer has. The events
    /// that it has not processed are never delivered. For a subscriber with `each = "node"`, call this on each node.
    ///
    /// If a later release adds a cluster-wide subscriber of this name again, it gets no event from before the removal.
    ///
    /// # Errors
    /// `NotFound` without such a cursor. `WrongState` if a member still has the subscriber, or does not report which
    /// subscribers it has. Also `WrongState` while a module that moves to another application waits for its
    /// [hand-over](crate::ImportHandle::hand_over).
    ///
    /// # Cancel safety
    /// After dropping the future, the subscriber may or may not be removed.
    pub async fn remove_subscriber(&self, name: &str) -> Result<(), Fault> {
        if let Some(application) = origin::awaiting_hand_over(&self.0.scheduling.calls).await? {
            let message = format!(
                "`{name}` may belong to the module that moves to `{application}`, whose work would be lost; run \
                 `imports hand-over` first"
            );
            return Err(Fault::new(FaultCode::WrongState, message));
        }
        self.subscriber_admin().remove_subscriber(name).await
    }

    /// Passes the unfinished work of `name`, a subscriber or a bridge that the program no longer has, to `successor`.
    /// This node must have `successor`.
    ///
    /// With `each = "cluster"`, the successor gets the dead letters of `name`, the events that wait behind them, and
    /// the events that neither subscriber has processed. When this returns, the request is durable, and the node that
    /// runs the successor carries it out later. If a rollback runs `name` again, that subscriber takes its work back.
    ///
    /// A successor whose stored cursor does not say where it began gets only the dead letters and the events behind
    /// them.
    ///
    /// With `each = "node"`, the successor continues at the cursor of `name`. Call this on each node.
    ///
    /// # Errors
    /// As [`remove_subscriber`](Self::remove_subscriber). Also `WrongState` if the two differ in their `each` option,
    /// or if the successor does not handle the event types of the dead letters.
    ///
    /// # Cancel safety
    /// After dropping the future, the request may or may not be recorded.
    pub async fn hand_over_subscriber(&self, name: &str, successor: &str) -> Result<(), Fault> {
        self.subscriber_admin().hand_over_subscriber(name, successor).await
    }

    pub(crate) fn subscriber_admin(&self) -> SubscriberAdmin<'_> {
        SubscriberAdmin { commands: &self.0.commands, subscriptions: &self.0.subscriptions }
    }

    /// The names and shapes that the journal has stored.
    ///
    /// # Errors
    /// When the node cannot catch up with the journal, or cannot read it.
    #[doc(hidden)]
    pub async fn stored_catalog(&self) -> Result<StoredCatalog, Fault> {
        self.0.context.current_journal().await?;
        let stored = self.0.commands.releases.catalog.current().await?;
        Ok(StoredCatalog::clone(&stored))
    }

    /// Lists, retries and discards the dead letters of subscribers, bridges, tables and jobs.
    pub fn letters(&self) -> Letters<'_> {
        Letters::all_of(self)
    }

    /// Finds the recorded call that began a saga, on this shard or on another one. The saga is identified by its
    /// `command`, its idempotency `key`, and the context of its `caller`.
    #[doc(hidden)]
    pub async fn recorded_call(
        &self,
        command: &str,
        key: &str,
        caller: &Context,
    ) -> Result<RecordedCall, Fault> {
        saga_search::find(self, command, key, caller).await
    }

    /// True if this node belongs to a shard.
    #[doc(hidden)]
    pub fn is_shard(&self) -> bool {
        self.0.applications.shard.is_some()
    }

    /// True if this node belongs to a shard, and no key leads `command` to one of its shards.
    #[doc(hidden)]
    pub fn lacks_shard_key(&self, command: &str) -> bool {
        self.0.applications.lacks_shard_key(command)
    }
}
