//! Admits commands: bounds their number, sheds load, and finds retries. An encoded command goes in; it comes out with
//! its id, key and deadline, or with the answer that is recorded for it.

mod admitted_command;
mod backlog;
pub(crate) mod call_context;
mod in_flight;
pub(crate) mod job_keys;
mod key_retention;
mod lookup;
mod moved_commands;
mod overload;
mod overload_detector;
mod pace;
mod payload_hashes;
pub(crate) mod saga_keys;
mod throttle;

use std::sync::Arc;
use std::time::Duration;

use catga_core::{Context, Fault, FaultCode, MessageId, Timestamp};
use catga_engine::{IdempotencyKey, Lookup, RecordedAnswer};
use catga_host::timeout;
use catga_journal::FillLevel;
use tokio::sync::{Semaphore, SemaphorePermit};

pub(crate) use self::admitted_command::{AdmittedCommand, ForwardedState};
use self::backlog::Backlog;
use self::in_flight::InFlightCommands;
use self::key_retention::admit_key_retention;
pub use self::key_retention::check_key_retention;
pub(crate) use self::key_retention::key_retention_ms;
pub(crate) use self::lookup::CommandLookup;
pub(crate) use self::overload::is_of_backlog;
pub(crate) use self::payload_hashes::{
    InspectPayload, PayloadForm, PayloadHashes, PayloadShape, with_order,
};
use self::saga_keys::SagaKeys;
pub(crate) use self::throttle::TableGate;
use self::throttle::Throttle;
use crate::base::context::NodeContext;
use crate::command::admission::backlog::BacklogEntry;
use crate::command::admission::call_context::{idempotency_key, report_empty_key};
use crate::command::admission::overload::{identity, is_call_rejectable};
use crate::command::forward::ForwardedCommand;
use crate::command::ids::MessageIds;
use crate::command::secrets::Secrets;

const LOG_TARGET: &str = "catga_runtime::command::admission";

/// How many bytes of payload count as one more command against `limits.in_flight`.
const PAYLOAD_PER_PERMIT: usize = 16 << 10;

/// The commands that wait or run on this node.
#[derive(Debug)]
pub(crate) struct Admission {
    node: Arc<NodeContext>,
    ids: Arc<MessageIds>,
    secrets: Arc<Secrets>,
    /// Bounds the commands in flight; a large command takes several permits.
    permits: Arc<Semaphore>,
    in_flight: Arc<InFlightCommands>,
    backlog: Backlog,
    pub(crate) throttle: Throttle,
    pub(super) saga_keys: SagaKeys,
}

impl Admission {
    pub(super) fn new(node: Arc<NodeContext>, ids: Arc<MessageIds>, secrets: Arc<Secrets>) -> Self {
        let permits = Arc::new(Semaphore::new(node.limits.in_flight));
        let backlog = Backlog::new(node.limits.free_backlog);
        Self {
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

    /// [Admits](Self::admit) the command of a caller of this node, unless the node is overloaded.
    pub(crate) fn admit_call(
        &self,
        name: &str,
        payload: &[u8],
        hashes: PayloadHashes,
        context: &Context,
    ) -> impl Future<Output = Result<AdmittedCommand<'_>, Fault>> {
        self.admit_as(true, name, payload, hashes, context)
    }

    /// Admits a command: waits a bounded time for a permit and sets its id, key and deadline.
    pub(crate) fn admit(
        &self,
        name: &str,
        payload: &[u8],
        hashes: PayloadHashes,
        context: &Context,
    ) -> impl Future<Output = Result<AdmittedCommand<'_>, Fault>> {
        self.admit_as(false, name, payload, hashes, context)
    }

    /// One future for both, since a future around it would copy the large result.
    async fn admit_as(
        &self,
        is_call: bool,
        name: &str,
        payload: &[u8],
        hashes: PayloadHashes,
        context: &Context,
    ) -> Result<AdmittedCommand<'_>, Fault> {
        if is_call && let Some(overload) = self.overload_of_call(name, hashes, context) {
            return Err(self.reject(name, overload));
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
        if let Some(time) = context.key_retention {
            let deadline = context.deadline.unwrap_or(limits.deadline);
            Box::pin(admit_key_retention(&self.node, name, time, deadline)).await?;
        }
        let key = idempotency_key(name, context);
        if key.as_ref().is_some_and(|it| it.key.trim_start().is_empty()) {
            report_empty_key(&self.node, name);
        }
        if let Err(full) = self.ids.check_session() {
            // The retry of a recorded command still gets its answer.
            let id = context.message_id.unwrap_or_default();
            if self.node.journal.lookup(id, key.as_ref(), hashes.exact) == Lookup::New {
                return Err(full);
            }
        }
        let (until, entry) = self.arrive(
            key.as_ref(),
            context.message_id,
            context.deadline.unwrap_or(limits.deadline),
        );
        let weight = self.weight(payload.len());
        let permit = match self.permits.try_acquire_many(weight) {
            Ok(permit) => permit,
            // Boxed, since it is rare and would enlarge the future of every command.
            Err(_) => Box::pin(self.wait_for_permit(name, &entry, weight, until)).await?,
        };
        // The node's own records, such as leases and cursors, have no payload and never wait for a table.
        if self.throttle.is_needed(&self.node) && !payload.is_empty() {
            Box::pin(self.throttle.wait(&self.node, until)).await;
        }
        let session_guard = self.ids.take(context.message_id);
        let mut call =
            AdmittedCommand::new(session_guard, self.secrets.of_process, key, until, permit, entry);
        (call.hashes, call.at) = (hashes, Timestamp::from_millis(self.node.host.wall_ms()));
        call.is_rejectable = is_call && is_call_rejectable();
        Ok(call)
    }

    /// Lets a command with `Private` fields record hashes that depend on the secret of the journal.
    pub(crate) async fn use_keyed_hashes(
        &self,
        call: &mut AdmittedCommand<'_>,
    ) -> Result<(), Fault> {
        let key = self.secrets.for_hashes().await?;
        call.keyed_hashes = key.map(|key| Box::new(call.hashes.keyed(key)));
        Ok(())
    }

    /// Admits a command that a peer forwarded.
    pub(crate) async fn admit_forwarded(
        &self,
        command: &ForwardedCommand,
        hashes: PayloadHashes,
        remaining: Duration,
    ) -> Result<AdmittedCommand<'_>, Fault> {
        let ForwardedCommand { name, context, .. } = command;
        if command.is_rejectable
            && let Some(overload) = self.overload(name, hashes, context, remaining)
        {
            return Err(self.reject(name, overload));
        }
        let forwarded = ForwardedState {
            acks: command.acks.clone(),
            proposed: RecordedAnswer::default(),
            version: command.version,
        };
        let id = command.id;
        let bytes = command.payload.len();
        let key = idempotency_key(name, context);
        let mut admitted =
            self.admit_of_peer(key, id, bytes, remaining, Box::new(forwarded)).await?;
        admitted.is_rejectable = command.is_rejectable;
        admitted.hashes = hashes;
        admitted.keyed_hashes = command.keyed_hashes.map(Box::new);
        admitted.id_key = command.id_key.unwrap_or(admitted.id_key);
        admitted.at = command.at;
        Ok(admitted)
    }

    pub(super) async fn admit_of_peer(
        &self,
        key: Option<IdempotencyKey>,
        id: MessageId,
        bytes: usize,
        remaining: Duration,
        forwarded: Box<ForwardedState>,
    ) -> Result<AdmittedCommand<'_>, Fault> {
        let (until, entry) = self.arrive(key.as_ref(), Some(id), remaining);
        let weight = self.weight(bytes);
        let permit = match self.permits.try_acquire_many(weight) {
            Ok(permit) => permit,
            Err(_) => Box::pin(self.wait_for_permit("a peer", &entry, weight, until)).await?,
        };
        if self.throttle.is_needed(&self.node) && bytes > 0 {
            Box::pin(self.throttle.wait(&self.node, until)).await;
        }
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

    /// Admits no further command of a peer, and is ready once no command is in flight.
    pub(crate) async fn idle(&self) {
        // First, or those commands would queue behind this wait, and fail as overloaded.
        self.node.lifecycle.leave();
        let _all = self.all_permits().await;
    }

    /// Ready once no command is in flight; no command is admitted afterwards.
    pub(crate) async fn close(&self) {
        let _all = self.all_permits().await;
        self.permits.close();
    }

    async fn all_permits(&self) -> Option<SemaphorePermit<'_>> {
        let all = u32::try_from(self.node.limits.in_flight).unwrap_or(u32::MAX);
        self.permits.acquire_many(all).await.ok()
    }

    pub(super) fn held(&self) -> [FillLevel; 2] {
        let most = self.node.limits.in_flight;
        [
            FillLevel::new("commands", most.saturating_sub(self.permits.available_permits()), most),
            FillLevel::within_others("keyed commands", self.in_flight.len()),
        ]
    }

    /// Adds a command to the backlog, and returns its deadline.
    fn arrive(
        &self,
        key: Option<&IdempotencyKey>,
        id: Option<MessageId>,
        remaining: Duration,
    ) -> (Duration, BacklogEntry<'_>) {
        let now = self.node.host.now();
        self.backlog.sample(now, || self.term_of_leader());
        let entry =
            self.backlog.enter(&*self.node.host, remaining, &self.in_flight, || identity(key, id));
        (now.saturating_add(remaining), entry)
    }

    #[cold]
    async fn wait_for_permit(
        &self,
        name: &str,
        entry: &BacklogEntry<'_>,
        weight: u32,
        until: Duration,
    ) -> Result<SemaphorePermit<'_>, Fault> {
        let _waiting = entry.wait();
        let wait = self.node.limits.queue_wait.min(until.saturating_sub(self.node.host.now()));
        let permit = timeout(&*self.node.host, wait, self.permits.acquire_many(weight)).await;
        if permit.is_err() {
            entry.got_no_permit();
            if self.backlog.is_warning_due(self.node.host.now()) {
                let node = &self.node.name;
                let in_flight = self.node.limits.in_flight;
                tracing::warn!(target: LOG_TARGET, %node, in_flight, "overloaded: commands time out waiting at `limits.in_flight`");
            }
        }
        match permit {
            Ok(Ok(permit)) => Ok(permit),
            // The semaphore closes when the node has drained.
            Ok(Err(_)) => Err(crate::base::lifecycle::shutting_down()),
            Err(_) => Err(Fault::new(
                FaultCode::Overloaded,
                format!(
                    "`{name}` waited {wait:?} while {} commands were in flight \
                     (`limits.in_flight`); try again later",
                    self.node.limits.in_flight
                ),
            )
            .with_retry_after(wait)),
        }
    }

    /// The permits that a command with a payload of `bytes` takes.
    fn weight(&self, bytes: usize) -> u32 {
        let weight = 1 + bytes / PAYLOAD_PER_PERMIT;
        u32::try_from(weight.min(self.node.limits.in_flight)).unwrap_or(u32::MAX)
    }
}
