//! Dispatches a command or a query whose handler is in another application.

use std::pin::Pin;
use std::sync::Arc;
use std::task::{self, Poll};
use std::time::Duration;

use catga_calls::{CallRequest, header};
use catga_core::saga::StepResult;
use catga_core::{
    Answer, Call, CallSite, CatchPanic, Context, Dispatch, Envelope, Fault, FaultCode, Kind, Layer,
    NO_CONTEXT, Outcome, ReadLevel, Report, Request, Slot, check, within_layers,
};
use catga_host::BoxFuture;
use catga_journal::failpoints::Failpoint;

use crate::applications::shards::passed_call;
use crate::base::metrics::HandlerMetrics;
use crate::calls::answer::{CallAnswer, Said};
use crate::calls::{Calls, ImportRecord, Link, Repeat, request, saga_polls};
use crate::command::admission::call_context::report_empty_key;
use crate::command::admission::key_retention_ms;
use crate::command::durable::command_log::{ObservedCall, layer_panicked};
use crate::command::durable::encoding::{Payload, payload};
use crate::command::sends::{CauseOfJob, CurrentJob, RemoteCause};

/// How long a delivery, a send or a step waits after it has found the callee down.
const POSTPONEMENT: Duration = Duration::from_secs(5);

pub(crate) struct ImportDispatch<E> {
    pub(crate) callee: Callee,
    pub(crate) edge: Arc<E>,
    /// None for a query.
    pub(crate) metrics: Option<HandlerMetrics>,
}

/// The part of the dispatch that knows no types.
pub(crate) struct Callee {
    pub(crate) calls: Arc<Calls>,
    pub(crate) link: Arc<Link>,
}

pub(crate) const fn is_command<M: Request>() -> bool {
    matches!(M::Kind::WORD.as_bytes(), b"command")
}

/// Leaves the `level` of an imported query to its callee, and returns the level that this node must reach.
pub(crate) fn pass_level(envelope: &mut Envelope, level: ReadLevel) -> ReadLevel {
    // A position of this journal says nothing about the callee's.
    envelope.level = envelope.context.after.take().map_or(level, |_| ReadLevel::Linearizable);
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
            let observed =
                self.metrics.as_ref().map(|it| (it, ObservedCall::begin(it, node, &mut envelope)));
            let (context, level) = envelope
                .as_ref()
                .map_or((&NO_CONTEXT, ReadLevel::Local), |it| (&it.context, it.level));
            let mut report = None;
            let call =
                ImportedCall { callee: &self.callee, message, context, level, report: &mut report };
            let answer = CatchPanic::new(within_layers(&*self.edge, call)).await;
            let answer =
                answer.unwrap_or_else(|panic| layer_panicked::<M>(&panic, report.is_some()));
            if let Some((metrics, observed)) = observed {
                observed.finish::<M>((metrics, node), &answer, report, envelope.as_deref());
            }
            answer
        })
    }
}

/// The call inside the edge layers.
struct ImportedCall<'a, M> {
    callee: &'a Callee,
    message: M,
    context: &'a Context,
    level: ReadLevel,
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
        let body = payload(&mut Some(message), true)?;
        let report = is_command::<M>().then_some(report);
        let result = callee.call((M::NAME, M::VERSION), body, (context, level), report).await;
        let has_run = is_command::<M>() && matches!(result, StepResult::Reply(_));
        result.answer::<M::Format, _, _>().map_err(|why| {
            callee.link.unreadable(&why).with_outcome(if has_run {
                Outcome::Unknown
            } else {
                Outcome::NotExecuted
            })
        })?
    }
}

impl Callee {
    /// Makes a direct call. A command has a `report`.
    fn call<'a>(
        &'a self,
        message: (&'static str, u32),
        Payload { bytes: body, hashes, .. }: Payload,
        (context, level): (&'a Context, ReadLevel),
        report: Option<&'a mut Option<Report>>,
    ) -> BoxFuture<'a, StepResult> {
        // Boxed, so that it is compiled once in this crate and not in each program.
        Box::pin(async move {
            let Self { calls, link } = self;
            let node = &self.calls.commands.node;
            if report.is_some() && CallSite::current() == CallSite::Transaction {
                return StepResult::Fault(in_transaction(message.0, &link.application));
            }
            let mut request = request::new(message, body, context);
            if link.shard.as_ref().is_some_and(|it| it.is_from_shard) {
                passed_call::write(context, &mut request.headers);
            }
            let repeat = match report {
                Some(report) => {
                    let id = context.message_id.unwrap_or_else(|| calls.commands.ids.unrecorded());
                    // With it, a later query on any node of this application sees the command.
                    let report = report.insert(Report::new(id));
                    (report.position, report.visible) =
                        (Some(node.position(node.journal.applied().get())), true);
                    let recorded =
                        calls.commands.admission.answer_before_move(message, hashes, context);
                    if let Some(result) =
                        recorded.await.unwrap_or_else(|fault| Some(StepResult::Fault(fault)))
                    {
                        return result;
                    }
                    // The callee sees only its hash.
                    if context.key.as_deref().is_some_and(|key| key.trim_start().is_empty()) {
                        report_empty_key(node, message.0);
                    }
                    let of_id = || {
                        request::key_of(
                            &[format!("{}/{id}", node.journal.incarnation()).as_bytes()],
                        )
                    };
                    request.headers.set(header::KEY, key_of_caller(context).unwrap_or_else(of_id));
                    if context.key_retention.is_some() {
                        request.headers.set(header::REMEMBERED, key_retention_ms(context));
                    }
                    Repeat::Command
                }
                None => {
                    request::set_level(&mut request, level);
                    link.seen().iter().for_each(|seen| request.headers.set(header::POSITION, seen));
                    Repeat::Query
                }
            };
            let within = link.patience(context.deadline.unwrap_or(node.limits.deadline));
            let job = CurrentJob::of_call(&*node.journal, context);
            let answer = match job {
                // A query begins no saga. The header tells that its fault may be stored.
                Some(_) if repeat == Repeat::Query => {
                    request::set_cause(&mut request, &RemoteCause::default());
                    self.send(request, repeat, within).await
                }
                Some(job) => {
                    self.send_for(&job, request, within).await.unwrap_or_else(CallAnswer::from)
                }
                None => self.send(request, repeat, within).await,
            };
            self.conclude(answer, repeat)
        })
    }

    /// Returns the result in `answer`, and tells the calling job what the call has done.
    fn conclude(&self, answer: CallAnswer, repeat: Repeat) -> StepResult {
        let link = &self.link;
        let result = match answer.said {
            Said::Reply(reply) => StepResult::Reply(reply),
            Said::Rejection(error) => StepResult::Rejection(error),
            Said::Fault(fault) => StepResult::Fault(fault),
            other => StepResult::Fault(link.unreadable(&format_args!("it is {other:?}"))),
        };
        answer.postponed.into_iter().filter(|it| !it.is_zero()).for_each(CallSite::postpone);
        catga_core::count_side_effects(answer.has_side_effects.into());
        match &result {
            StepResult::Fault(fault) if fault.code() == FaultCode::DependencyUnavailable => {
                let is_down = answer.postponed.is_none() && !CallSite::has_called();
                is_down.then(|| CallSite::postpone(POSTPONEMENT));
                let is_postponed = is_down || answer.postponed > Some(Duration::ZERO);
                if is_postponed && CallSite::current() == CallSite::Attempt {
                    link.postponed.inc();
                }
            }
            _ if repeat == Repeat::Command => {
                CallSite::note_call();
                // The answer tells whether the command itself is a side effect.
                catga_core::count_side_effects(-1);
            }
            _ => {}
        }
        result
    }

    /// Sends the command of a delivery, a send or a step, whose cause counts for the sagas that it begins.
    async fn send_for(
        &self,
        job: &CurrentJob,
        mut request: CallRequest,
        within: Duration,
    ) -> Result<CallAnswer, Fault> {
        let commands = &self.calls.commands;
        let node = &self.calls.commands.node;
        let mut cause = job.cause(&*node.journal, &request.name, commands.ids.unrecorded()).await?;
        if !cause.add(&request.name) {
            cause.begin_again(None);
        }
        let now_ms = node.host.wall_ms();
        let cause =
            CauseOfJob { cause, began_ms: now_ms, recorded_ms: now_ms, ..CauseOfJob::default() };
        let cause = cause.to_remote(&*node.journal).await?;
        request::set_cause(&mut request, &cause);
        let answer = self.send(request, Repeat::Command, within).await;
        let times = (cause.since_ms.unwrap_or(now_ms), node.host.wall_ms());
        job.change_cause(|cause| cause.skip_remote(&answer.got, times));
        Ok(answer)
    }

    /// Sends a command only to the journal that this one knows, or to a restored one.
    async fn send(&self, mut request: CallRequest, repeat: Repeat, within: Duration) -> CallAnswer {
        let Self { calls, link } = self;
        let host = &self.calls.commands.node.host;
        let began = host.now();
        if repeat == Repeat::Command {
            match ImportRecord::known_incarnation(link, calls, within).await {
                Ok(Some(it)) => request.headers.set(header::INCARNATION, format_args!("{it:x}")),
                Ok(None) => {}
                Err(fault) => return fault.into(),
            }
            let left = within.saturating_sub(host.now() - began);
            return saga_polls::call((calls, link), request, left).await;
        }
        link.call(calls, request, repeat, within).await
    }
}

/// The key of the caller with its owner, since the callee scopes it only by the application.
fn key_of_caller(context: &Context) -> Option<String> {
    let key = context.key.as_deref()?;
    let is_scoped = !Failpoint::CallKeyWithoutOwner.is_active();
    let scope = [context.owner_of_key(), context.tenant.as_deref()];
    let [owner, tenant] = scope.map(|it| it.filter(|_| is_scoped).unwrap_or_default().as_bytes());
    Some(request::key_of(&[owner, tenant, key.as_bytes()]))
}

#[cold]
fn in_transaction(message: &str, application: &str) -> Fault {
    Fault::internal(format!(
        "a handler with a `Tx` cannot call `{message}` of `{application}`, since it may run again or not count; use \
         `tx.send` or a saga"
    ))
}
