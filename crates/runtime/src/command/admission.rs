//! Admits commands to this node: limits how many run at once, sheds load, and recognizes retries.
//!
//! [`Admission`] checks the size of a command, waits for a permit, and gives the command its id, its idempotency key
//! and its deadline. Before the handler runs, [`Admission::look_up`] finds out whether an earlier attempt of the same
//! command has already recorded an answer.
//!
//! Admitting a command:
//!
//! - [`admitted_command`] is the state that a command carries from its admission to its answer.
//! - [`call_context`] derives the idempotency key and the metadata from the context of a call.
//! - [`key_retention`] validates how long a caller wants its key to be remembered.
//!
//! Recognizing retries:
//!
//! - [`lookup`] finds the recorded answer of a retry.
//! - [`in_flight`] makes a retry wait while an earlier attempt runs.
//! - [`payload_hashes`] tells a retry from a different command with the same id or key.
//! - [`stored_shapes`] recognizes a retry that has new fields with their defaults.
//! - [`saga_keys`] recognizes a retry after a release has changed the kind of the handler.
//! - [`former_keys`] finds a key that an earlier release has recorded under another owner.
//! - [`work_keys`] defines the keys under which this application records the work items of other applications.
//!
//! Shedding load:
//!
//! - [`overload`] decides whether a new command is rejected at once.
//! - [`backlog`] estimates how long a new command would wait, using [`throughput_meter`] and [`overload_detector`].
//! - [`throttle`] slows commands down while a table (a view in a database) is too far behind the journal.

mod admitted_command;
mod backlog;
pub(crate) mod call_context;
pub(crate) mod former_keys;
mod in_flight;
mod key_retention;
mod lookup;
mod overload;
mod overload_detector;
mod payload_hashes;
pub(crate) mod saga_keys;
pub(crate) mod stored_shapes;
mod throttle;
mod throughput_meter;
pub(crate) mod work_keys;

use std::sync::Arc;
use std::time::Duration;

use catga_engine::{IdempotencyKey, Lookup, RecordedAnswer};
use catga_host::timeout;
use catga_journal::FillLevel;
use catga_vocabulary::{Context, Fault, FaultCode, MessageId, Timestamp, payload_hash};
use tokio::sync::{Semaphore, SemaphorePermit};

pub(crate) use self::admitted_command::{AdmittedCommand, ForwardedState};
use self::backlog::{Backlog, BacklogEntry};
use self::call_context::idempotency_key;
use self::in_flight::{CommandIdentity, InFlightCommands};
pub use self::key_retention::check_key_retention;
pub(crate) use self::key_retention::key_retention_ms;
pub(crate) use self::lookup::CommandLookup;
use self::overload::is_call_rejectable;
pub(crate) use self::overload::is_overload_rejection;
pub(crate) use self::payload_hashes::{
    FormerHashes, PayloadHashes, Rehash, Rehashed, request_digest, without_content,
};
use self::saga_keys::SagaKeys;
pub(crate) use self::throttle::TableGate;
use self::throttle::Throttle;
use crate::base::context::NodeContext;
use crate::base::lifecycle::shutting_down;
use crate::command::forward::ForwardedCommand;
use crate::command::ids::MessageIds;
use crate::command::secrets::Secrets;

/// How many bytes of payload count as one more command against `limits.in_flight`.
const PAYLOAD_PER_PERMIT: usize = 16 << 10;

/// Admits commands, and keeps track of the commands that wait or run on this node.
#[derive(Debug)]
pub(crate) struct Admission {
    node: Arc<NodeContext>,
    ids: Arc<MessageIds>,
    secrets: Arc<Secrets>,
    /// Limits the commands in flight to `limits.in_flight`. A large command takes several permits. A shutdown waits
    /// for the commands by acquiring all permits.
    permits: Arc<Semaphore>,
    /// The running commands, by id or key. A retry that finds its command here waits for it to end.
    in_flight: Arc<InFlightCommands>,
    /// Counts all commands, including those that still wait for a permit.
    backlog: Backlog,
    pub(crate) throttle: Throttle,
    pub(super) saga_keys: SagaKeys,
    /// A hash of the id of this executable. A host that knows no such id has only one build.
    build: u64,
}

/// Whether an overloaded node may reject a command at once, without letting it wait for a permit.
#[derive(Clone, Copy)]
enum Shedding {
    Allowed,
    Never,
}

impl Admission {
    pub(super) fn new(node: Arc<NodeContext>, ids: Arc<MessageIds>, secrets: Arc<Secrets>) -> Self {
        let permits = Arc::new(Semaphore::new(node.limits.in_flight));
        let backlog = Backlog::new(node.limits.free_backlog);
        let build = payload_hash(&node.host.build_id().unwrap_or(0).to_le_bytes());
        Self {
            build,
            node,
            ids,
            secrets,
            permits,
            in_flight: Arc::default(),
            backlog,
            throttle: Throttle::default(),
            saga_keys: SagaKeys::default(),
        }
    }

    /// Admits a command that the program has sent on this node. Unlike [`admit`](Self::admit), this may reject the
    /// command at once if the node is overloaded.
    pub(crate) fn admit_call(
        &self,
        name: &str,
        payload: &[u8],
        hashes: PayloadHashes,
        context: &Context,
    ) -> impl Future<Output = Result<AdmittedCommand<'_>, Fault>> {
        let hashes = self.hashes_of_call(name, hashes, context);
        self.admit_local(Shedding::Allowed, name, payload, hashes, context)
    }

    /// Completes the `hashes` of a payload that the program has sent on this node.
    #[inline]
    fn hashes_of_call(
        &self,
        name: &str,
        hashes: PayloadHashes,
        context: &Context,
    ) -> PayloadHashes {
        hashes.in_build(self.build).for_request(name, &context.request)
    }

    /// Admits a command: waits a bounded time for a permit, and sets the command's id, key and deadline.
    pub(crate) fn admit(
        &self,
        name: &str,
        payload: &[u8],
        hashes: PayloadHashes,
        context: &Context,
    ) -> impl Future<Output = Result<AdmittedCommand<'_>, Fault>> {
        self.admit_local(Shedding::Never, name, payload, hashes, context)
    }

    /// Implements [`admit_call`](Self::admit_call) and [`admit`](Self::admit). Those two are not `async fn`s, since
    /// wrapping this future in another would copy the large result once more.
    async fn admit_local(
        &self,
        shedding: Shedding,
        name: &str,
        payload: &[u8],
        hashes: PayloadHashes,
        context: &Context,
    ) -> Result<AdmittedCommand<'_>, Fault> {
        self.node.check_tenant(context.tenant.as_deref())?;
        let key = match context.former_owner_of_key() {
            Some(_) => Box::pin(self.stored_key(name, context)).await?,
            None => idempotency_key(name, context),
        };
        if matches!(shedding, Shedding::Allowed)
            && let Some(reason) = self.reason_to_shed_call(key.as_ref(), hashes, context)
        {
            return Err(self.reject(name, reason));
        }

        let limits = &self.node.limits;
        if payload.len() > limits.command_bytes {
            return Err(Fault::new(
                FaultCode::CommandTooLarge,
                format!(
                    "command `{name}` has {} bytes, and the limit is {}",
                    payload.len(),
                    limits.command_bytes
                ),
            ));
        }
        if let Some(retention) = context.key_retention {
            check_key_retention(retention)
                .map_err(|why| Fault::invalid(format!("`{name}`: {why}")))?;
        }

        if let Err(no_session) = self.ids.check_session() {
            // The node has no usable session in the journal, so it cannot record anything. Refuse a new command, but
            // admit the retry of a recorded one, which only needs to read its answer.
            let id = context.message_id.unwrap_or_default();
            if self.node.journal.lookup(id, key.as_ref(), hashes.exact) == Lookup::New {
                return Err(no_session);
            }
        }

        let remaining = context.deadline.unwrap_or(limits.deadline);
        let (until, entry) = self.enter_backlog(key.as_ref(), context.message_id, remaining);
        let needed = self.permits_for(payload.len());
        let permit = match self.permits.try_acquire_many(needed) {
            Ok(permit) => permit,
            // Boxed, since waiting is rare and would enlarge the future of every command.
            Err(_) => Box::pin(self.wait_for_permit(name, &entry, needed, until)).await?,
        };
        // Wait if a table lags too far. An empty payload marks the node's own bookkeeping, such as a lease or a cursor,
        // which never waits.
        if self.throttle.is_needed(&self.node) && !payload.is_empty() {
            Box::pin(self.throttle.wait(&self.node, until)).await;
        }

        let session_guard = self.ids.take(context.message_id);
        let mut call =
            AdmittedCommand::new(session_guard, self.secrets.of_process, key, until, permit, entry);
        call.hashes = hashes;
        call.at = Timestamp::from_millis(self.node.host.wall_ms());
        call.is_rejectable = matches!(shedding, Shedding::Allowed) && is_call_rejectable();
        Ok(call)
    }

    /// Makes the effect of `call` record hashes that are keyed with the journal's secret. Used for commands with
    /// `Private` fields: with a plain hash, anyone who reads the journal could test guesses of those fields.
    pub(crate) async fn use_keyed_hashes(
        &self,
        call: &mut AdmittedCommand<'_>,
    ) -> Result<(), Fault> {
        let secret = self.secrets.for_hashes().await?;
        call.keyed_hashes = secret.map(|secret| Box::new(call.hashes.keyed(secret)));
        Ok(())
    }

    /// Admits a command that a peer has forwarded. `remaining` is the time until its deadline.
    pub(crate) async fn admit_forwarded(
        &self,
        command: &ForwardedCommand,
        remaining: Duration,
    ) -> Result<AdmittedCommand<'_>, Fault> {
        let ForwardedCommand { name, context, hashes, .. } = command;
        let key = match context.former_owner_of_key() {
            Some(_) => Box::pin(self.stored_key(name, context)).await?,
            None => idempotency_key(name, context),
        };
        if command.is_rejectable
            && let Some(reason) = self.reason_to_shed(key.as_ref(), *hashes, context, remaining)
        {
            return Err(self.reject(name, reason));
        }

        let forwarded = ForwardedState {
            acks: command.acks.clone(),
            proposed: RecordedAnswer::default(),
            version: command.version,
        };
        let payload_bytes = command.payload.len();
        let mut admitted = self
            .admit_from_peer(key, command.id, payload_bytes, remaining, Box::new(forwarded))
            .await?;

        admitted.is_rejectable = command.is_rejectable;
        admitted.hashes = *hashes;
        admitted.keyed_hashes = command.keyed_hashes.map(Box::new);
        // These come from the peer, so that `tx.new_id()` and `tx.now()` return the same values on every node.
        admitted.id_key = command.id_key;
        admitted.at = command.at;
        Ok(admitted)
    }

    /// Admits a command or a finished effect that a peer has sent, under the `id` that the peer has given it.
    pub(super) async fn admit_from_peer(
        &self,
        key: Option<IdempotencyKey>,
        id: MessageId,
        payload_bytes: usize,
        remaining: Duration,
        forwarded: Box<ForwardedState>,
    ) -> Result<AdmittedCommand<'_>, Fault> {
        let (until, entry) = self.enter_backlog(key.as_ref(), Some(id), remaining);
        let needed = self.permits_for(payload_bytes);
        let permit = match self.permits.try_acquire_many(needed) {
            Ok(permit) => permit,
            Err(_) => Box::pin(self.wait_for_permit("a peer", &entry, needed, until)).await?,
        };
        if self.throttle.is_needed(&self.node) && payload_bytes > 0 {
            Box::pin(self.throttle.wait(&self.node, until)).await;
        }
        // Checked after the waits, since the node may have begun to shut down meanwhile.
        self.node.lifecycle.check_peer()?;

        let mut call = AdmittedCommand::new(
            self.ids.of_peer(id),
            self.secrets.of_process,
            key,
            until,
            permit,
            entry,
        );
        call.forwarded = Some(forwarded);
        Ok(call)
    }

    /// The fill levels of the permits and of the table of running commands.
    pub(super) fn held(&self) -> [FillLevel; 2] {
        let limit = self.node.limits.in_flight;
        let permits_in_use = limit.saturating_sub(self.permits.available_permits());
        [
            FillLevel::new("commands", permits_in_use, limit),
            FillLevel::within_others("keyed commands", self.in_flight.len()),
        ]
    }

    /// The identity of a call. One without a key and without an id cannot be a retry, and has none.
    fn identity(
        &self,
        key: Option<&IdempotencyKey>,
        id: Option<MessageId>,
    ) -> Option<CommandIdentity> {
        (key.is_some() || id.is_some())
            .then(|| CommandIdentity::of(self.secrets.of_process, key, id.unwrap_or_default()))
    }

    /// Adds a command to the backlog. Returns its deadline on the host's clock, and its entry in the backlog.
    fn enter_backlog(
        &self,
        key: Option<&IdempotencyKey>,
        id: Option<MessageId>,
        remaining: Duration,
    ) -> (Duration, BacklogEntry<'_>) {
        let now = self.node.host.now();
        self.backlog.sample(now, || self.term_of_leader());

        let identity = || self.identity(key, id);
        let entry = self.backlog.enter(&*self.node.host, remaining, &self.in_flight, identity);
        (now.saturating_add(remaining), entry)
    }

    /// The number of permits that a command needs. It never exceeds the total, or the command could never run.
    fn permits_for(&self, payload_bytes: usize) -> u32 {
        let needed = 1 + payload_bytes / PAYLOAD_PER_PERMIT;
        u32::try_from(needed.min(self.node.limits.in_flight)).unwrap_or(u32::MAX)
    }

    /// Waits for `needed` permits, for at most `limits.queue_wait` and not beyond the deadline `until`.
    #[cold]
    async fn wait_for_permit(
        &self,
        name: &str,
        entry: &BacklogEntry<'_>,
        needed: u32,
        until: Duration,
    ) -> Result<SemaphorePermit<'_>, Fault> {
        let _waiting = entry.count_as_waiting();
        let remaining = until.saturating_sub(self.node.host.now());
        let wait = self.node.limits.queue_wait.min(remaining);

        let acquired = timeout(&*self.node.host, wait, self.permits.acquire_many(needed)).await;
        match acquired {
            Ok(Ok(permit)) => Ok(permit),
            // `close` has run: the node is shutting down, and its last commands have ended.
            Ok(Err(_closed)) => Err(shutting_down()),
            Err(_elapsed) => {
                entry.count_permit_timeout();
                self.warn_of_permit_timeouts();
                let message = format!(
                    "`{name}` waited {wait:?} while {} commands were in flight \
                     (`limits.in_flight`); try again later",
                    self.node.limits.in_flight
                );
                Err(Fault::no_room(message).with_retry_after(wait))
            }
        }
    }

    fn warn_of_permit_timeouts(&self) {
        if self.backlog.is_warning_due(self.node.host.now()) {
            let node = &self.node.name;
            let in_flight = self.node.limits.in_flight;
            tracing::warn!(%node, in_flight, "overloaded: commands time out waiting at `limits.in_flight`");
        }
    }

    /// Stops admitting the commands of peers, and waits until no command is in flight.
    pub(crate) async fn idle(&self) {
        // Peers are turned away first. Otherwise their commands would queue behind the wait for all permits, and fail
        // as overloaded.
        self.node.lifecycle.leave();
        let _all = self.all_permits().await;
    }

    /// Waits until no command is in flight. No command is admitted afterwards.
    pub(crate) async fn close(&self) {
        let _all = self.all_permits().await;
        self.permits.close();
    }

    /// Waits for all permits. Returns `None` if the semaphore is already closed.
    async fn all_permits(&self) -> Option<SemaphorePermit<'_>> {
        let all = u32::try_from(self.node.limits.in_flight).unwrap_or(u32::MAX);
        self.permits.acquire_many(all).await.ok()
    }
}
