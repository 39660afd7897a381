//! The parts of serving a message that need its type.

use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use catga_core::saga::StepResult;
use catga_core::secret_fields::with_passwords;
use catga_core::{
    Answer, CallSite, Context, DomainError, EncodedRejection, Envelope, Fault, FaultCode, Format,
    Offset, Outcome, Position, ReadLevel, Request, encoded, read_back,
};
use catga_host::BoxFuture;
use catga_journal::RecordedOutcome;
use catga_journal::failpoints::Failpoint;
use serde_json::Value;

use crate::applications::imports::dispatch::is_command;
use crate::base::context::NodeContext;
use crate::base::message_type::MessageType;
use crate::base::typed_json;
use crate::calls::answer::{CallAnswer, Rejected, Said};
use crate::calls::description::MessageDescription;
use crate::calls::request::{CallHeaders, DEADLINE_MAX};
use crate::calls::saga_polls::BRIEF_WAIT;
use crate::command::catalog::Handler;
use crate::command::durable::CommandVersions;
use crate::command::releases::peer_fields;
use crate::command::schemas::CommandSchemas;
use crate::command::sends::{Cause, CurrentJob};
use crate::node::NodeInner;
use crate::node::call::future::CallFuture;
use crate::node::call::limited;

const LOG_TARGET: &str = "catga_runtime::node::applications::exported";

type Run = for<'a> fn(
    &'a NodeInner,
    &'a [u8],
    Context,
    ReadLevel,
) -> BoxFuture<'a, (Said, Option<Position>)>;

pub(crate) struct ExportedMessage {
    pub(crate) message: MessageType,
    pub(crate) description: MessageDescription,
    pub(crate) is_command: bool,
    pub(super) schemas: CommandSchemas,
    payload: fn(&NodeContext, &CallHeaders, Bytes) -> Result<Bytes, Fault>,
    run: Run,
    /// A recorded answer in the current schema.
    pub(crate) recorded: fn(&RecordedOutcome, Offset) -> Said,
    pub(super) rejected: fn(&EncodedRejection, bool) -> Option<Rejected>,
    pub(super) reply_json: fn(&[u8]) -> Option<Vec<u8>>,
}

impl ExportedMessage {
    /// Passes the cause in `headers` on to the sagas that this message begins.
    pub(super) fn job_of(&self, node: &NodeInner, headers: &CallHeaders) -> Option<CurrentJob> {
        let cause = headers.cause.clone()?;
        let entry = node.jobs.scheduler.catalog.get(self.message.name);
        let cause = match entry.is_ok_and(|it| matches!(it.handler, Handler::Saga(_))) {
            true => cause,
            false => {
                cause.for_handler(headers.job_since.unwrap_or_else(|| node.context.host.wall_ms()))
            }
        };
        Some(CurrentJob::of_cause(&*node.context.journal, Cause::of_remote_job(cause)))
    }

    pub(crate) fn of<M: Request>() -> Self {
        Self {
            message: MessageType::of::<M>(),
            description: MessageDescription::of::<M>(),
            is_command: is_command::<M>(),
            schemas: CommandSchemas::of::<M>(),
            payload: payload::<M>,
            run: run::<M>,
            recorded: |outcome, offset| {
                said::<M>(CommandVersions::of::<M>().decode::<M>(&[], outcome, Some(offset)))
            },
            rejected: |encoded, is_json| {
                let error = encoded.decode::<M::Format, M::Error>().ok()?;
                let value = is_json.then(|| serde_json::to_value(&error).ok()).flatten();
                let code = error.code();
                let status = error.kind().status();
                Some(Rejected {
                    code,
                    text: error.to_string(),
                    status,
                    is_transient: error.is_transient(),
                    value,
                })
            },
            reply_json: |reply| {
                serde_json::to_vec(&M::Format::decode_stored::<M::Reply>(reply).ok()?).ok()
            },
        }
    }

    /// Fails unless a caller with this version can be answered.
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

    /// The message in `body`, in its format and its current schema.
    pub(crate) fn payload(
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
        (self.payload)(node, headers, body)
    }

    /// Begins or joins a saga, and says after a moment that it runs. That answer is marked as recorded, since its
    /// caller may ask again.
    pub(super) async fn run_briefly(
        &self,
        node: &NodeInner,
        payload: &[u8],
        context: Context,
        headers: &CallHeaders,
    ) -> CallAnswer {
        let mut brief = context.clone();
        brief.deadline = Some(BRIEF_WAIT);
        let mut answer = self.run(node, payload, brief, headers).await;
        match answer.fault() {
            Some(fault) if fault.code() == FaultCode::SagaRunning => {
                answer.recorded_at =
                    Some(node.context.position(node.context.journal.applied().get()));
            }
            // The moment may have been too short to begin it.
            Some(fault) if fault.is_retryable() => {
                let is_in_doubt = fault.outcome() == Outcome::Unknown;
                let second = self.run(node, payload, context, headers).await;
                let is_unknown = second.fault().is_some_and(|it| it.outcome() == Outcome::Unknown);
                if !is_in_doubt || is_unknown || second.recorded_at.is_some() {
                    answer = second;
                }
            }
            _ => {}
        }
        answer
    }

    /// Runs the message through the edge layers and its handler.
    pub(crate) async fn run(
        &self,
        node: &NodeInner,
        payload: &[u8],
        context: Context,
        headers: &CallHeaders,
    ) -> CallAnswer {
        // As within one application, a guard leaves the retries to background work, and may postpone it.
        let handler =
            || node.jobs.scheduler.catalog.get(self.message.name).ok().map(|it| &it.handler);
        let is_attempt = headers.is_background()
            && !matches!(handler(), Some(Handler::Durable | Handler::Saga(_)));
        let site = if is_attempt { CallSite::Attempt } else { CallSite::Other };
        let (said, postponed) = site.scope((self.run)(node, payload, context, headers.level)).await;
        match said {
            (Said::Fault(fault), _) => {
                if fault.status() == 500 {
                    let correlation_id = headers.context.correlation.as_deref();
                    tracing::warn!(target: LOG_TARGET, message = self.message.name, fault = %node.context.error_texts.in_logs().logged(&fault), correlation_id, "a call failed");
                }
                let postponed = Some(postponed.unwrap_or_default());
                CallAnswer { postponed, ..for_caller(fault).into() }
            }
            (said, recorded_at) => CallAnswer { recorded_at, ..CallAnswer::unrecorded(said) },
        }
    }
}

/// `fault` without the texts that only this application may read.
pub(super) fn for_caller(fault: Fault) -> Fault {
    let Some(text) = fault.text_for_callers() else { return fault };
    let public = Fault::new(fault.code(), text).with_outcome(fault.outcome());
    fault.retry_after().into_iter().fold(public, Fault::with_retry_after)
}

fn run<'a, M: Request>(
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
        // With the longest deadline, the caller may wait for even longer.
        let is_limited = context.deadline < Some(DEADLINE_MAX);
        let report = Arc::new(OnceLock::new());
        let envelope = Some(Box::new(Envelope {
            context,
            report: Some(report.clone()),
            is_complete: true,
            has_own_deadline: false,
            level,
            shard: node.applications.shard.as_ref().map(|own| own.number as u16),
        }));
        let answer = match const { is_command::<M>() } {
            true => CallFuture::new(node, message, envelope).await,
            false if is_limited => limited::run(node, message, envelope, level).await,
            false => node.read(message, envelope, level).await,
        };
        (said::<M>(answer), report.get().and_then(|it| it.position))
    })
}

fn said<M: Request>(answer: Answer<M::Reply, M::Error>) -> Said {
    match StepResult::of::<M::Format, _, _>(answer) {
        Ok(result) => Said::from(result),
        Err(why) => {
            Said::Fault(Fault::new(FaultCode::Unreadable, why).with_outcome(Outcome::Unknown))
        }
    }
}

fn payload<M: Request>(
    node: &NodeContext,
    headers: &CallHeaders,
    mut body: Bytes,
) -> Result<Bytes, Fault> {
    let is_current = headers.version == M::VERSION || Failpoint::CallNotUpcast.is_active();
    let past = if is_current { None } else { M::past_command(headers.version) };
    if !is_current && past.is_none() {
        let message = format!(
            "the callee has no past schema for `{}` in version {}",
            M::NAME,
            headers.version
        );
        return Err(Fault::new(FaultCode::UpgradePending, message));
    }
    if headers.is_json {
        let json = json_text(&body);
        body = match past {
            Some(_) => {
                let value: Value =
                    serde_json::from_slice(json).map_err(|it| malformed::<M>(&it))?;
                encoded::<M::Format, _>(&value).map_err(|it| malformed::<M>(&it))?
            }
            None => from_json::<M>(json)?,
        };
    }
    if past.is_some() {
        let upcast = CommandSchemas::of::<M>().command.upcast(Some(headers.version), &body);
        return upcast.map_err(|it| malformed::<M>(&it));
    }
    M::Format::decode_stored::<M>(&body).map_err(|it| malformed::<M>(&it))?;
    if !headers.is_json {
        peer_fields::check_command::<M>(node, &body);
    }
    Ok(body)
}

/// `body` without a byte order mark. An empty one is a message without fields.
fn json_text(body: &[u8]) -> &[u8] {
    match body.strip_prefix("\u{feff}".as_bytes()).unwrap_or(body).trim_ascii() {
        [] => b"{}",
        text => text,
    }
}

fn from_json<M: Request>(json: &[u8]) -> Result<Bytes, Fault> {
    let message = typed_json::decode::<M>(json).map_err(|error| malformed::<M>(&error))?;
    let read = with_passwords(|| read_back::<M::Format, M>(&message));
    read.map(|it| it.bytes).map_err(|error| error.fault(format_args!("`{}`", M::NAME)))
}

fn malformed<M: Request>(why: &dyn std::fmt::Display) -> Fault {
    Fault::invalid(format!("cannot decode the body as `{}`: {why}", M::NAME))
}
