//! Runs one exported command or query, for a direct call or for a job.
//!
//! Decoding a message and encoding its answer need the message's type. [`ExportedMessage`] keeps those steps as
//! function pointers, so the rest of the server is not generic, and is compiled only once.
//!
//! [`body`] converts the body of a request into the message's own format and current version.

mod body;

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use catga_core::saga::StepResult;
use catga_core::{
    Answer, CallSite, Context, DomainError, EncodedRejection, Envelope, Fault, FaultCode, Format,
    Offset, Outcome, Position, ReadLevel, Request,
};
use catga_host::BoxFuture;
use catga_journal::RecordedOutcome;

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
use crate::command::schemas::CommandSchemas;
use crate::command::sends::{Cause, CurrentJob};
use crate::node::NodeInner;
use crate::node::call::future::CallFuture;
use crate::node::call::limited;

const LOG_TARGET: &str = "catga_runtime::node::applications::exported";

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
    to_payload: fn(&NodeContext, &CallHeaders, Bytes) -> Result<Bytes, Fault>,
    dispatch: DispatchFn,
    /// Converts the answer that the journal has recorded at an offset into the current schema.
    pub(super) recorded: fn(&RecordedOutcome, Offset) -> Said,
    /// Decodes a rejection for the response; none if that fails. The flag is true if the caller wants JSON.
    pub(super) rejected: fn(&EncodedRejection, bool) -> Option<Rejected>,
    /// Converts an encoded reply into JSON; none if that fails.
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
                let answer = CommandVersions::of::<M>().decode::<M>(&[], outcome, Some(offset));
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

    /// Creates the local job that carries the caller's cause; none if `headers` have no cause.
    ///
    /// The cause decides which events a saga gets. It applies to each saga that this message begins.
    pub(super) fn job_of(&self, node: &NodeInner, headers: &CallHeaders) -> Option<CurrentJob> {
        let mut cause = headers.cause.clone()?;
        let entry = node.jobs.scheduler.catalog.get(self.message.name);
        let is_saga = entry.is_ok_and(|entry| matches!(entry.handler, Handler::Saga(_)));
        if !is_saga {
            let called_ms = headers.job_since.unwrap_or_else(|| node.context.host.wall_ms());
            cause = cause.for_handler(called_ms);
        }
        Some(CurrentJob::of_cause(&*node.context.journal, Cause::of_remote_job(cause)))
    }

    /// Fails with `upgrade-pending` unless this release can answer a caller that has the message in `version`.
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
        (self.to_payload)(node, headers, body)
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
            // The position tells the caller that the saga has begun, so that the caller may ask again later.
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
                // If the first run may have begun the saga, the caller must not be told that nothing was executed.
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
        // A delivery, a send or a step of the caller retries by itself. As within one application, a resilience policy
        // in the handler then does not retry, and may postpone the caller's attempt.
        let handler =
            || node.jobs.scheduler.catalog.get(self.message.name).ok().map(|entry| &entry.handler);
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
            tracing::warn!(target: LOG_TARGET, message = self.message.name, fault = %node.context.error_texts.in_logs().logged(&fault), correlation_id, "a call failed");
        }
        // Even a wait of zero is sent. It tells the caller that the handler has failed, and that the callee is not
        // down.
        let postponed = Some(postponed.unwrap_or_default());
        CallAnswer { postponed, ..for_caller(fault).into() }
    }
}

/// Replaces the text of `fault` by a general one if only this application may read the original.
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

        // A longer deadline was cut to `DEADLINE_MAX`. The caller may wait beyond that, so the query is not dropped.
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
