//! Admits commands: bounds their number, and gives each its id, key and deadline.

pub(crate) mod admitted_command;
pub(crate) mod backlog;
pub(crate) mod call_context;
pub(crate) mod in_flight;
pub(crate) mod key_retention;
pub(crate) mod lookup;
pub(crate) mod overload;
pub(crate) mod overload_detector;
pub(crate) mod pace;
pub(crate) mod payload_hashes;

use std::time::Duration;

use catga_core::{Context, Fault, FaultCode, MessageId, Timestamp};
use catga_engine::{IdempotencyKey, Lookup, RecordedAnswer};
use catga_host::timeout;
use tokio::sync::SemaphorePermit;

use crate::command::admission::backlog::BacklogEntry;
use crate::command::admission::call_context::idempotency_key;
use crate::command::admission::overload::identity;
use crate::command::commit::{
    AdmittedCommand, Committer, ForwardedState, PayloadHashes, SessionGuard,
};
use crate::command::forward::ForwardedCommand;

/// How many bytes of payload count as one more command against `limits.in_flight`.
const PAYLOAD_PER_PERMIT: usize = 16 << 10;

impl Committer {
    /// Admits a command: waits a bounded time for a permit and sets its id, key and deadline.
    pub(crate) async fn admit(
        &self,
        name: &str,
        payload: &[u8],
        hashes: PayloadHashes,
        context: &Context,
    ) -> Result<AdmittedCommand<'_>, Fault> {
        let limits = &self.limits;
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
            Box::pin(self.admit_key_retention(name, time, deadline)).await?;
        }
        let key = idempotency_key(name, context);
        if let Err(full) = self.check_session() {
            // The retry of a recorded command still gets its answer.
            let id = context.message_id.unwrap_or_default();
            if self.journal.lookup(id, key.as_ref(), hashes.exact) == Lookup::New {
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
        let id = context.message_id.unwrap_or_else(|| self.session.next_id());
        let session_guard = SessionGuard { committer: self, id, is_local: true, in_doubt: false };
        Ok(AdmittedCommand {
            id,
            key,
            hashes,
            at: Timestamp::from_millis(self.host.wall_ms()),
            until,
            forwarded: None,
            joined: None,
            orderer: None,
            stopwatch: None,
            term: None,
            is_rejectable: false,
            session_guard,
            _permit: permit,
            _backlog: entry.admitted(until),
        })
    }

    /// Admits a command that a peer forwarded.
    pub(crate) async fn admit_command(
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
        let (id, bytes) = (command.id, command.payload.len());
        let key = idempotency_key(name, context);
        let mut admitted =
            self.admit_of_peer(key, id, bytes, remaining, Box::new(forwarded)).await?;
        admitted.is_rejectable = command.is_rejectable;
        admitted.hashes = hashes;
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
        let session_guard = SessionGuard { committer: self, id, is_local: false, in_doubt: false };
        Ok(AdmittedCommand {
            id,
            key,
            hashes: PayloadHashes::default(),
            at: Timestamp::default(),
            until,
            forwarded: Some(forwarded),
            joined: None,
            orderer: None,
            stopwatch: None,
            term: None,
            is_rejectable: false,
            session_guard,
            _permit: permit,
            _backlog: entry.admitted(until),
        })
    }

    /// Adds a command to the backlog, and returns its deadline.
    fn arrive(
        &self,
        key: Option<&IdempotencyKey>,
        id: Option<MessageId>,
        remaining: Duration,
    ) -> (Duration, BacklogEntry<'_>) {
        let now = self.host.now();
        self.backlog.sample(now, || self.term_of_leader());
        let entry =
            self.backlog.enter(&*self.host, remaining, &self.in_flight, || identity(key, id));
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
        let wait = self.limits.queue_wait.min(until.saturating_sub(self.host.now()));
        let permit = timeout(&*self.host, wait, self.permits.acquire_many(weight)).await;
        if permit.is_err() {
            entry.got_no_permit();
            if self.backlog.is_warning_due(self.host.now()) {
                let (node, in_flight) = (&self.name, self.limits.in_flight);
                tracing::warn!(%node, in_flight, "overloaded: commands time out waiting at `limits.in_flight`");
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
                    self.limits.in_flight
                ),
            )
            .with_retry_after(wait)),
        }
    }

    /// The permits that a command with a payload of `bytes` takes.
    fn weight(&self, bytes: usize) -> u32 {
        let weight = 1 + bytes / PAYLOAD_PER_PERMIT;
        u32::try_from(weight.min(self.limits.in_flight)).unwrap_or(u32::MAX)
    }
}
