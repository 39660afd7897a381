//! Makes a direct call: sends an imported command or query to its callee, and waits for the answer.
//!
//! An [`ImportDispatch`] is registered in place of a handler. It runs the edge layers and encodes the message.
//! [`Callee`] then adds the headers, such as the idempotency key of a command, and sends the request. Sends and saga
//! steps of an imported command do not pass through here, since they are [jobs](crate::calls::JobCall).

use std::pin::Pin;
use std::sync::Arc;
use std::task::{self, Poll};
use std::time::Duration;

use catga_calls::{CallRequest, header};
use catga_core::saga::StepResult;
use catga_core::{
    Answer, Call, CallSite, CatchPanic, Context, Dispatch, Envelope, Fault, FaultCode, Kind, Layer,
    MessageId, NO_CONTEXT, Outcome, ReadLevel, Report, Request, Slot, check, within_layers,
};
use catga_host::BoxFuture;
use catga_journal::failpoints::Failpoint;

use crate::applications::shards::passed_call;
use crate::base::context::NodeContext;
use crate::base::metrics::HandlerMetrics;
use crate::calls::answer::{CallAnswer, Said};
use crate::calls::{Calls, ImportRecord, Link, Repeat, request, saga_polls};
use crate::command::admission::call_context::report_empty_key;
use crate::command::admission::key_retention_ms;
use crate::command::durable::command_log::{ObservedCall, layer_panicked};
use crate::command::durable::encoding::{Payload, payload};
use crate::command::sends::{CauseOfJob, CurrentJob, RemoteCause};

/// How long a delivery, a send or a step is postponed if its direct call has found the callee down.
const POSTPONEMENT: Duration = Duration::from_secs(5);

/// Stands in for the handler of one imported message.
pub(crate) struct ImportDispatch<E> {
    pub(crate) callee: Callee,
    /// The edge layers that wrap the call.
    pub(crate) edge: Arc<E>,
    /// None for a query.
    pub(crate) metrics: Option<HandlerMetrics>,
}

/// The application that answers an imported message. It is not generic, so all messages share its code.
pub(crate) struct Callee {
    pub(crate) calls: Arc<Calls>,
    pub(crate) link: Arc<Link>,
}

/// True if `M` is a command, and false if it is a query. A `const` block can evaluate it.
pub(crate) const fn is_command<M: Request>() -> bool {
    matches!(M::Kind::WORD.as_bytes(), b"command")
}

/// Stores the read `level` of an imported query in its `envelope`, from where it is sent to the callee. Returns the
/// level that this node itself must reach.
pub(crate) fn pass_level(envelope: &mut Envelope, level: ReadLevel) -> ReadLevel {
    // A position in this journal says nothing about the callee's journal. Only a linearizable read is sure to include
    // everything that the holder of the position has seen.
    let had_position = envelope.context.after.take().is_some();
    envelope.level = if had_position { ReadLevel::Linearizable } else { level };
    ReadLevel::Local
}

impl<M: Request, E: Layer> Dispatch<M> for ImportDispatch<E> {
    fn start<'a>(
        &'a self,
        message: M,
        mut envelope: Option<Box<Envelope>>,
        slot: Pin<&mut Slot<'a, Answer<M::Reply, M::Error>>>,
        cx: &mut task::Context<'_>,
    ) -> Poll<Answer<M::Reply, M::Error>> {
        slot.start(cx, || async move {
            let node = &*self.callee.calls.commands.node;
            let observed = self
                .metrics
                .as_ref()
                .map(|metrics| (metrics, ObservedCall::begin(metrics, node, &mut envelope)));
            let context = envelope.as_ref().map_or(&NO_CONTEXT, |envelope| &envelope.context);
            let level = envelope.as_ref().map_or(ReadLevel::Local, |envelope| envelope.level);

            let mut report = None;
            let call =
                ImportedCall { callee: &self.callee, message, context, level, report: &mut report };
            let answer = CatchPanic::new(within_layers(&*self.edge, call)).await;
            // Once a command has a report, it may have been sent, and so may have run despite the panic.
            let answer =
                answer.unwrap_or_else(|panic| layer_panicked::<M>(&panic, report.is_some()));

            if let Some((metrics, observed)) = observed {
                observed.finish::<M>(metrics, node, &answer, report, envelope.as_deref());
            }
            answer
        })
    }
}

/// The call that the edge layers wrap. The request is sent when the innermost layer proceeds.
struct ImportedCall<'a, M> {
    callee: &'a Callee,
    message: M,
    context: &'a Context,
    level: ReadLevel,
    /// Filled for a command before its request is sent.
    report: &'a mut Option<Report>,
}

impl<M: Request> Call for ImportedCall<'_, M> {
    type Message = M;
    type Outcome = Answer<M::Reply, M::Error>;

    fn message(&self) -> &M {
        &self.message
    }

    fn context(&self) -> &Context {
        self.context
    }

    async fn proceed(self) -> Self::Outcome {
        let Self { callee, message, context, level, report } = self;
        check(&message)?;
        // The callee decodes the message as a peer would.
        let has_peers = true;
        let body = payload(&mut Some(message), has_peers)?;
        let report = is_command::<M>().then_some(report);
        let result = callee.call(M::NAME, M::VERSION, body, context, level, report).await;

        // If the reply to a command cannot be decoded, the command has still run.
        let has_run = is_command::<M>() && matches!(result, StepResult::Reply(_));
        let outcome = if has_run { Outcome::Unknown } else { Outcome::NotExecuted };
        let answer = result.answer::<M::Format, _, _>();
        answer.map_err(|why| callee.link.unreadable(&why).with_outcome(outcome))?
    }
}

impl Callee {
    /// Makes a direct call of the message `name`. `report` is the slot for the report of a command; none for a query.
    fn call<'a>(
        &'a self,
        name: &'static str,
        version: u32,
        Payload { bytes: body, hashes, .. }: Payload,
        context: &'a Context,
        level: ReadLevel,
        report: Option<&'a mut Option<Report>>,
    ) -> BoxFuture<'a, StepResult> {
        // Boxed, so that it is compiled once in this crate and not in each program.
        Box::pin(async move {
            let Self { calls, link } = self;
            let node = &calls.commands.node;
            if report.is_some() && CallSite::current() == CallSite::Transaction {
                return StepResult::Fault(in_transaction(name, &link.application));
            }
            let mut request = request::new(name, version, body, context);
            if link.shard.as_ref().is_some_and(|shard| shard.is_from_shard) {
                passed_call::write(context, &mut request.headers);
            }

            let repeat = if let Some(report) = report {
                let id = context.message_id.unwrap_or_else(|| calls.commands.ids.unrecorded());
                // Any position of this journal makes a later imported query linearizable; see `pass_level`. So with
                // this position, a query on any node of this application sees the command.
                let report = report.insert(Report::new(id));
                report.position = Some(node.position(node.journal.applied().get()));
                report.visible = true;

                // This may be the retry of a command that ran in this journal, before its module moved to the callee.
                let admission = &calls.commands.admission;
                match admission.answer_before_move(name, version, hashes, context).await {
                    Ok(Some(recorded)) => return recorded,
                    Ok(None) => {}
                    Err(fault) => return StepResult::Fault(fault),
                }
                set_key(&mut request, node, name, id, context);
                Repeat::Command
            } else {
                request::set_level(&mut request, level);
                // The query must see every command whose answer this node has received from the callee.
                if let Some(seen) = link.seen() {
                    request.headers.set(header::POSITION, seen);
                }
                Repeat::Query
            };

            let within = link.patience(context.deadline.unwrap_or(node.limits.deadline));
            let calling_job = CurrentJob::of_call(&*node.journal, context);
            let answer = match calling_job {
                // A query begins no saga, and so needs no real cause. An empty one still tells the callee that this
                // application may store the text of a fault.
                Some(_) if repeat == Repeat::Query => {
                    request::set_cause(&mut request, &RemoteCause::default());
                    self.send(request, repeat, within).await
                }
                Some(job) => {
                    let sent = self.send_with_cause(&job, request, within).await;
                    sent.unwrap_or_else(CallAnswer::from)
                }
                None => self.send(request, repeat, within).await,
            };
            self.conclude(answer, repeat)
        })
    }

    /// Returns the result in `answer`. Also tells the calling code whether the call has had side effects, and whether
    /// the calling delivery, send or step must be postponed.
    fn conclude(&self, answer: CallAnswer, repeat: Repeat) -> StepResult {
        let link = &self.link;
        let result = match answer.said {
            Said::Reply(reply) => StepResult::Reply(reply),
            Said::Rejection(error) => StepResult::Rejection(error),
            Said::Fault(fault) => StepResult::Fault(fault),
            other => StepResult::Fault(link.unreadable(&format_args!("it is {other:?}"))),
        };

        let wait_of_callee = answer.postponed.filter(|wait| !wait.is_zero());
        if let Some(wait) = wait_of_callee {
            CallSite::postpone(wait);
        }
        catga_core::count_side_effects(answer.has_side_effects.into());

        match &result {
            StepResult::Fault(fault) if fault.code() == FaultCode::DependencyUnavailable => {
                // A fault of the callee's handler always has `postponed`, so without it the callee itself is down. An
                // attempt that has already called some system is not postponed, since it would repeat that call.
                let waits_for_callee = answer.postponed.is_none() && !CallSite::has_called();
                if waits_for_callee {
                    CallSite::postpone(POSTPONEMENT);
                }
                let is_postponed = waits_for_callee || wait_of_callee.is_some();
                if is_postponed && CallSite::current() == CallSite::Attempt {
                    link.postponed.inc();
                }
            }
            _ if repeat == Repeat::Command => {
                CallSite::note_call();
                // `note_call` counts a side effect. Take that back, since the answer tells whether the command is one.
                catga_core::count_side_effects(-1);
            }
            _ => {}
        }
        result
    }

    /// Sends a command for the delivery, send or step `job`, together with the cause of that job. The cause decides
    /// which events the sagas get that the command begins in the callee.
    async fn send_with_cause(
        &self,
        job: &CurrentJob,
        mut request: CallRequest,
        within: Duration,
    ) -> Result<CallAnswer, Fault> {
        let commands = &self.calls.commands;
        let node = &commands.node;
        let mut cause = job.cause(&*node.journal, &request.name, commands.ids.unrecorded()).await?;
        // If the chain of jobs has reached this command before, the command begins a new round.
        if !cause.add(&request.name) {
            cause.begin_again(None);
        }
        let now_ms = node.host.wall_ms();
        let cause =
            CauseOfJob { cause, began_ms: now_ms, recorded_ms: now_ms, ..CauseOfJob::default() };
        let cause = cause.to_remote(&*node.journal).await?;
        request::set_cause(&mut request, &cause);

        let answer = self.send(request, Repeat::Command, within).await;

        // No event counts for two sagas in a row. So the later sagas of `job` skip what the callee's sagas have got.
        let since_ms = cause.since_ms.unwrap_or(now_ms);
        let answered_ms = node.host.wall_ms();
        job.change_cause(|cause| cause.skip_remote(&answer.got, since_ms, answered_ms));
        Ok(answer)
    }

    /// Sends `request`, and repeats it for up to `within`.
    async fn send(&self, mut request: CallRequest, repeat: Repeat, within: Duration) -> CallAnswer {
        let Self { calls, link } = self;
        let host = &calls.commands.node.host;
        let began = host.now();
        if repeat != Repeat::Command {
            return link.call(calls, request, repeat, within).await;
        }

        // A command must reach the journal that this application knows, or a restore of that journal. With this header,
        // a callee that has started on any other journal refuses the command.
        match ImportRecord::known_incarnation(link, calls, within).await {
            Ok(Some(known)) => request.headers.set(header::INCARNATION, format_args!("{known:x}")),
            Ok(None) => {}
            Err(fault) => return fault.into(),
        }
        let time_left = within.saturating_sub(host.now() - began);
        saga_polls::call(calls, link, request, time_left).await
    }
}

/// Gives the `request` of the command `name` the idempotency key that makes its repetitions safe. If the caller has set
/// no key, one is derived from the command's `id`.
fn set_key(
    request: &mut CallRequest,
    node: &NodeContext,
    name: &'static str,
    id: MessageId,
    context: &Context,
) {
    // The callee sees only the hash of the key, so this node must report an empty key.
    if context.key.as_deref().is_some_and(|key| key.trim_start().is_empty()) {
        report_empty_key(node, name);
    }

    let key_of_id =
        || request::key_of(&[format!("{}/{id}", node.journal.incarnation()).as_bytes()]);
    request.headers.set(header::KEY, key_of_caller(context).unwrap_or_else(key_of_id));
    if context.key_retention.is_some() {
        request.headers.set(header::REMEMBERED, key_retention_ms(context));
    }
}

/// Hashes the idempotency key in `context` together with its owner and its tenant; none if `context` has no key.
///
/// The callee scopes a key only by the calling application. Without the owner, two users of this application who chose
/// the same key would get each other's answers.
fn key_of_caller(context: &Context) -> Option<String> {
    let key = context.key.as_deref()?;
    let mut owner = context.owner_of_key().unwrap_or_default();
    let mut tenant = context.tenant.as_deref().unwrap_or_default();
    if Failpoint::CallKeyWithoutOwner.is_active() {
        owner = "";
        tenant = "";
    }
    Some(request::key_of(&[owner.as_bytes(), tenant.as_bytes(), key.as_bytes()]))
}

#[cold]
fn in_transaction(message: &str, application: &str) -> Fault {
    Fault::internal(format!(
        "a handler with a `Tx` cannot call `{message}` of `{application}`, since it may run again or not count; use \
         `tx.send` or a saga"
    ))
}
