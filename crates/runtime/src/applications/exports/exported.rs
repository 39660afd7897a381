//! Runs one exported command or query, for a direct call (whose caller waits for the answer) or for a work item (a job
//! or a saga step of the caller).
//!
//! Decoding a message and encoding its answer need the message's type. [`ExportedMessage`] keeps those steps as
//! function pointers, so the rest of the server is not generic, and is compiled only once.
//!
//! [`body`] converts the body of a request into the message's own format and current version.

mod body;

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use catga_host::BoxFuture;
use catga_journal::RecordedOutcome;
use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{
    Answer, CallSite, Context, DomainError, EncodedRejection, Envelope, Fault, FaultCode, Format,
    Offset, Outcome, Position, ReadLevel, Request,
};

use self::body::malformed;
use crate::applications::imports::dispatch::is_command;
use crate::base::context::NodeContext;
use crate::base::message_type::MessageType;
use crate::calls::answer::{CallAnswer, Rejected, Said};
use crate::calls::description::MessageDescription;
use crate::calls::request::{CallHeaders, DEADLINE_MAX};
use crate::calls::saga_polls::BRIEF_WAIT;
use crate::command::catalog::Handler;
use crate::command::durable::CommandVersions;
use crate::command::jobs::{Cause, CurrentWork};
use crate::command::schemas::CommandSchemas;
use crate::node::NodeInner;
use crate::node::call::future::CallFuture;
use crate::node::call::limited;

/// The signature of [`dispatch`], without the type of the message.
type DispatchFn = for<'a> fn(
    &'a NodeInner,
    &'a [u8],
    Context,
    ReadLevel,
) -> BoxFuture<'a, (Said, Option<Position>)>;

/// An exported command or query, with its type erased.
pub(crate) struct ExportedMessage {
    pub(crate) message: MessageType,
    pub(super) description: MessageDescription,
    pub(super) is_command: bool,
    pub(super) schemas: CommandSchemas,
    /// Points to [`body::to_payload`].
    to_payload: fn(&CallHeaders, Bytes) -> Result<Bytes, Fault>,
    dispatch: DispatchFn,
    /// Converts the answer that the journal has recorded at an offset into the current schema.
    pub(super) recorded: fn(&RecordedOutcome, Offset) -> Said,
    /// Decodes a rejection for the response; `None` if that fails. The flag is true if the caller wants JSON.
    pub(super) rejected: fn(&EncodedRejection, bool) -> Option<Rejected>,
    /// Converts an encoded reply into JSON; `None` if that fails.
    pub(super) reply_json: fn(&[u8]) -> Option<Vec<u8>>,
}

impl ExportedMessage {
    pub(super) fn of<M: Request>() -> Self {
        Self {
            message: MessageType::of::<M>(),
            description: MessageDescription::of::<M>(),
            is_command: is_command::<M>(),
            schemas: CommandSchemas::of::<M>(),
            to_payload: body::to_payload::<M>,
            dispatch: dispatch::<M>,
            recorded: |outcome, offset| {
                let answer = CommandVersions::of::<M>().decode::<M>(outcome, Some(offset));
                encode_answer::<M>(answer)
            },
            rejected: |encoded, is_json| {
                let error = encoded.decode::<M::Format, M::Error>().ok()?;
                let value = if is_json { serde_json::to_value(&error).ok() } else { None };
                Some(Rejected {
                    code: error.code(),
                    status: error.kind().status(),
                    text: error.to_string(),
                    is_transient: error.is_transient(),
                    value,
                })
            },
            reply_json: |encoded| {
                let reply = M::Format::decode_stored::<M::Reply>(encoded).ok()?;
                serde_json::to_vec(&reply).ok()
            },
        }
    }

    /// Wraps the *cause* from the caller's `headers` in a `CurrentWork`; `None` if the caller has sent no cause.
    ///
    /// The cause is the event or command that has led to this call. Each saga that this message begins gets the events
    /// since that cause, and not only those since its own start.
    pub(super) fn work_of(&self, node: &NodeInner, headers: &CallHeaders) -> Option<CurrentWork> {
        let mut cause = headers.cause.clone()?;
        let entry = node.scheduling.scheduler.catalog.get(self.message.name);
        let is_saga = entry.is_ok_and(|entry| matches!(entry.handler, Handler::Saga(_)));
        if !is_saga {
            let called_ms = headers.work_since.unwrap_or_else(|| node.context.host.wall_ms());
            cause = cause.for_handler(called_ms);
        }
        Some(CurrentWork::of_cause(&*node.context.journal, Cause::of_remote_work(cause)))
    }

    /// Fails with `upgrade-pending` unless this release can answer a caller that uses this `version` of the message.
    pub(super) fn check_version(&self, version: u32) -> Result<(), Fault> {
        let MessageDescription { name, oldest_version, version: newest, .. } = &self.description;
        if (*oldest_version..=*newest).contains(&version) {
            return Ok(());
        }

        let behind = if version > *newest {
            "the callee"
        } else {
            "the caller, since the reply has changed"
        };
        let message = format!(
            "the caller has `{name}` in version {version}, and the callee takes {oldest_version} to {newest}; upgrade \
             {behind}"
        );
        Err(Fault::new(FaultCode::UpgradePending, message))
    }

    /// Checks the version and the size of `body`, and converts it into the message's own format and current schema.
    pub(super) fn payload(
        &self,
        node: &NodeContext,
        headers: &CallHeaders,
        body: Bytes,
    ) -> Result<Bytes, Fault> {
        self.check_version(headers.version)?;
        if body.len() > node.limits.command_bytes {
            let name = self.message.name;
            let most = node.limits.command_bytes;
            let message =
                format!("`{name}` has {} bytes, and the limit of the callee is {most}", body.len());
            return Err(Fault::new(FaultCode::CommandTooLarge, message));
        }
        (self.to_payload)(headers, body)
    }

    /// Begins or joins a saga, and waits only for [`BRIEF_WAIT`]. If the saga has not ended by then, the answer is the
    /// fault `saga-running`.
    pub(super) async fn run_briefly(
        &self,
        node: &NodeInner,
        payload: &[u8],
        context: Context,
        headers: &CallHeaders,
    ) -> CallAnswer {
        let mut brief_context = context.clone();
        brief_context.deadline = Some(BRIEF_WAIT);
        let mut answer = self.run(node, payload, brief_context, headers).await;

        match answer.fault() {
            // Set `recorded_at`. It tells the caller that the saga has begun, and that it may ask for the result later.
            Some(fault) if fault.code() == FaultCode::SagaRunning => {
                let applied = node.context.journal.applied().get();
                answer.recorded_at = Some(node.context.position(applied));
            }
            // The brief wait may have been too short to begin the saga, so try again with the caller's deadline.
            Some(fault) if fault.is_retryable() => {
                let first_is_in_doubt = fault.outcome() == Outcome::Unknown;
                let second = self.run(node, payload, context, headers).await;
                let second_is_in_doubt =
                    second.fault().is_some_and(|fault| fault.outcome() == Outcome::Unknown);
                // Use the second answer, unless it says "not executed" although the first run may have begun the saga.
                if !first_is_in_doubt || second_is_in_doubt || second.recorded_at.is_some() {
                    answer = second;
                }
            }
            _ => {}
        }
        answer
    }

    /// Runs the message through the edge layers and its handler.
    pub(super) async fn run(
        &self,
        node: &NodeInner,
        payload: &[u8],
        context: Context,
        headers: &CallHeaders,
    ) -> CallAnswer {
        // If the call comes from a subscriber, a job or a saga step, the caller retries it. `CallSite::Attempt` says
        // so to any resilience policy (retries, circuit breaker) that the handler uses. Just as for local work, the
        // policy then does not retry on its own, and may ask to postpone the caller's next attempt.
        let handler = || {
            node.scheduling
                .scheduler
                .catalog
                .get(self.message.name)
                .ok()
                .map(|entry| &entry.handler)
        };
        let is_attempt = headers.is_background()
            && !matches!(handler(), Some(Handler::Durable | Handler::Saga(_)));
        let site = if is_attempt { CallSite::Attempt } else { CallSite::Other };

        let dispatched = (self.dispatch)(node, payload, context, headers.level);
        let ((said, recorded_at), postponed) = site.scope(dispatched).await;
        let Said::Fault(fault) = said else {
            return CallAnswer { recorded_at, ..CallAnswer::unrecorded(said) };
        };

        // The caller does not get the text of an internal fault, so only this log has it.
        if fault.status() == 500 {
            let correlation_id = headers.context.correlation.as_deref();
            tracing::warn!(message = self.message.name, fault = %node.context.error_texts.in_logs().logged(&fault), correlation_id, "a call failed");
        }
        // Always set `postponed`, if only to zero. Its presence tells the caller that the fault comes from the handler,
        // and does not mean that this application is down.
        let postponed = Some(postponed.unwrap_or_default());
        CallAnswer { postponed, ..for_caller(fault).into() }
    }
}

/// Replaces the text of `fault` by a generic one if the original may reveal internals, such as a database error.
pub(super) fn for_caller(fault: Fault) -> Fault {
    let Some(text) = fault.text_for_callers() else { return fault };
    let public = Fault::new(fault.code(), text).with_outcome(fault.outcome());
    match fault.retry_after() {
        Some(wait) => public.with_retry_after(wait),
        None => public,
    }
}

/// Decodes `payload` as an `M`, and sends the message to this node. Returns the encoded answer, and the position at
/// which the answer was recorded, if it was.
fn dispatch<'a, M: Request>(
    node: &'a NodeInner,
    payload: &'a [u8],
    context: Context,
    level: ReadLevel,
) -> BoxFuture<'a, (Said, Option<Position>)> {
    Box::pin(async move {
        let message = match M::Format::decode_stored::<M>(payload) {
            Ok(message) => message,
            Err(error) => return (Said::Fault(malformed::<M>(&error)), None),
        };

        // Cancel a query at its deadline, unless that deadline is `DEADLINE_MAX`. Longer deadlines arrive here capped
        // at that value, so such a caller may really be waiting for longer.
        let is_limited = context.deadline < Some(DEADLINE_MAX);
        let report = Arc::new(OnceLock::new());
        let envelope = Some(Box::new(Envelope {
            context,
            report: Some(report.clone()),
            is_complete: true,
            has_own_deadline: false,
            level,
            // The caller has chosen this shard, so the message is not passed on to another one.
            shard: node.applications.shard.as_ref().map(|own| own.number as u16),
        }));

        let answer = if const { is_command::<M>() } {
            CallFuture::new(node, message, envelope).await
        } else if is_limited {
            limited::run(node, message, envelope, level).await
        } else {
            node.read(message, envelope, level).await
        };
        (encode_answer::<M>(answer), report.get().and_then(|report| report.position))
    })
}

fn encode_answer<M: Request>(answer: Answer<M::Reply, M::Error>) -> Said {
    match StepResult::of::<M::Format, _, _>(answer) {
        Ok(result) => Said::from(result),
        Err(why) => {
            Said::Fault(Fault::new(FaultCode::Unreadable, why).with_outcome(Outcome::Unknown))
        }
    }
}
