//! Makes a direct call: sends an imported command or query to the application that exports it (the *callee*), and waits
//! for the answer.
//!
//! An [`ImportDispatch`] is registered in place of a handler. It runs the edge layers (middleware around the whole
//! call) and encodes the message. [`Callee`] then adds the headers, such as the idempotency key of a command, and sends
//! the request. Jobs and saga steps of an imported command do not pass through here, since they are
//! [work items](crate::calls::WorkCall).

use std::pin::Pin;
use std::sync::Arc;
use std::task::{self, Poll};
use std::time::Duration;

use catga_calls::{CallRequest, header};
use catga_host::BoxFuture;
use catga_journal::failpoints::Failpoint;
use catga_vocabulary::saga::StepResult;
use catga_vocabulary::{
    Answer, Call, CallSite, CatchPanic, Context, Dispatch, Envelope, Fault, FaultCode, Kind, Layer,
    MessageId, NO_CONTEXT, Outcome, ReadLevel, Report, Request, Shape, Slot, check, within_layers,
};

use crate::applications::shards::passed_call;
use crate::base::metrics::HandlerMetrics;
use crate::calls::answer::{CallAnswer, Said};
use crate::calls::{Calls, ImportRecord, Link, Repeat, request, saga_polls};
use crate::command::admission::{Rehashed, key_retention_ms};
use crate::command::durable::command_log::{ObservedCall, layer_panicked};
use crate::command::durable::encoding::{Payload, payload, rehash};
use crate::command::jobs::{CauseOfWork, CurrentWork, RemoteCause};
use crate::sagas::step_slots;

/// If a subscriber, a job or a saga step makes a direct call and finds the callee down, its next attempt is postponed
/// by this long.
const POSTPONEMENT: Duration = Duration::from_secs(5);

/// Stands in for the handler of one imported message.
pub(crate) struct ImportDispatch<E> {
    pub(crate) callee: Callee,
    /// The edge layers that wrap the call.
    pub(crate) edge: Arc<E>,
    /// `None` for a query.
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

/// Stores the read `level` of an imported query in its `envelope`, from where it is sent to the callee.
pub(crate) fn pass_level(envelope: &mut Envelope, level: ReadLevel) {
    // `after` asks for a read that includes everything up to a position in this journal, which means nothing to the
    // callee. Replace it by a linearizable read, the only level that is sure to include all that the caller has seen.
    let had_position = envelope.context.after.take().is_some();
    envelope.level = if had_position { ReadLevel::Linearizable } else { level };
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
            let level =
                envelope.as_ref().map_or(ReadLevel::Linearizable, |envelope| envelope.level);

            let mut report = None;
            let call =
                ImportedCall { callee: &self.callee, message, context, level, report: &mut report };
            let answer = CatchPanic::new(within_layers(&*self.edge, call)).await;
            // `report` is filled just before a command is sent. If it is set, the command may have run despite the
            // panic.
            let answer =
                answer.unwrap_or_else(|panic| layer_panicked::<M>(&panic, report.is_some()));

            if let Some((metrics, observed)) = observed {
                observed.finish::<M>(metrics, node, &answer, report, envelope.as_deref());
            }
            answer
        })
    }
}

/// The call that the edge layers wrap. The request is sent when the innermost layer calls `proceed`.
struct ImportedCall<'a, M> {
    callee: &'a Callee,
    message: M,
    context: &'a Context,
    level: ReadLevel,
    /// Receives the id and position of a command before its request is sent. Stays `None` for a query.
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
        // With `has_peers`, `payload` checks that the encoded message decodes back unchanged. That matters here too,
        // since the callee gets only the bytes.
        let has_peers = true;
        let body = payload(&mut Some(message), has_peers)?;
        let report = is_command::<M>().then_some(report);
        let imported = ImportedType { name: M::NAME, version: M::VERSION, rehash: rehash::<M> };
        let result = callee.call(imported, body, context, level, report).await;

        // If the reply to a command cannot be decoded, the command has still run.
        let has_run = is_command::<M>() && matches!(result, StepResult::Reply(_));
        let outcome = if has_run { Outcome::Unknown } else { Outcome::NotExecuted };
        let answer = result.answer::<M::Format, _, _>();
        answer.map_err(|why| callee.link.unreadable(&why).with_outcome(outcome))?
    }
}

/// What a call needs of the type of its message.
struct ImportedType {
    name: &'static str,
    version: u32,
    rehash: fn(&[u8], &[Shape]) -> Vec<Rehashed>,
}

impl Callee {
    /// Makes a direct call of a message. `report` is the slot for the report of a command; `None` for a query.
    fn call<'a>(
        &'a self,
        ImportedType { name, version, rehash }: ImportedType,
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
            } else {
                passed_call::write_route(context, &mut request.headers);
            }

            let repeat = if let Some(report) = report {
                let id = context.message_id.unwrap_or_else(|| calls.commands.ids.unrecorded());
                // Report this journal's current position, although the command is recorded in the callee's. An imported
                // query that is given any position becomes linearizable (see `pass_level`). So a query with this
                // position sees the command, on whichever node of this application it is made.
                let report = report.insert(Report::new(id));
                report.position = Some(node.position(node.journal.applied().get()));
                report.visible = true;

                // This may be the retry of a command that ran in this journal before its module moved to the callee. If
                // so, return the answer that was recorded here.
                let admission = &calls.commands.admission;
                let rehash = |shapes: &[Shape]| rehash(&request.body, shapes);
                match admission.answer_before_move(name, version, hashes, &rehash, context).await {
                    Ok(Some(recorded)) => return recorded,
                    Ok(None) => {}
                    Err(fault) => return StepResult::Fault(fault),
                }
                match node.origin_of(id).await {
                    Ok(origin) => set_key(&mut request, origin, id, context),
                    Err(fault) => return StepResult::Fault(fault),
                }
                // The command may begin a saga, which may in turn wait for a step of this application.
                step_slots::give_up();
                Repeat::Command
            } else {
                request::set_level(&mut request, level);
                // Send the callee's latest position that this node has seen. The query then reflects every command that
                // the callee has answered to this node.
                if let Some(seen) = link.seen() {
                    request.headers.set(header::POSITION, seen);
                }
                Repeat::Query
            };

            let within = link.patience(context.deadline.unwrap_or(node.limits.deadline));
            let calling_work = CurrentWork::of_call(&*node.journal, context);
            let answer = match calling_work {
                // The query comes from a subscriber, a job or a step. Such a call normally carries a *cause* for the
                // sagas that it begins (see `send_with_cause`), but a query begins none. Send an empty cause anyway. It
                // tells the callee that this application may store the text of a fault, so that the callee can withhold
                // a text that may quote personal data.
                Some(_) if repeat == Repeat::Query => {
                    request::set_cause(&mut request, &RemoteCause::default());
                    self.send(request, repeat, within).await
                }
                Some(work) => {
                    let sent = self.send_with_cause(&work, request, within).await;
                    sent.unwrap_or_else(CallAnswer::from)
                }
                None => self.send(request, repeat, within).await,
            };
            self.conclude(answer, repeat)
        })
    }

    /// Converts `answer` into a `StepResult`. Also notes, in thread-local state of the calling code, whether the call
    /// has had side effects, and whether the calling subscriber, job or step must be postponed.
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
        catga_vocabulary::count_side_effects(answer.has_side_effects.into());

        match &result {
            StepResult::Fault(fault) if fault.code() == FaultCode::DependencyUnavailable => {
                // A fault from the callee's handler always has `postponed` set, so `None` means that the callee itself
                // is down. In that case, postpone the current attempt, so that its failure does not use up a retry. The
                // exception is an attempt that has already called some other system, since each retry would repeat that
                // call.
                let waits_for_callee = answer.postponed.is_none() && !CallSite::has_called();
                if waits_for_callee {
                    CallSite::postpone(POSTPONEMENT);
                }
                let is_postponed = waits_for_callee || wait_of_callee.is_some();
                if is_postponed && CallSite::current() == CallSite::Attempt {
                    link.gate.postponed.inc();
                }
            }
            _ if repeat == Repeat::Command => {
                CallSite::note_call();
                // `note_call` also counts a side effect. Take that back, or the command would count twice: `count_call`
                // in `catga_vocabulary` counts each command that a handler sends, unless it was not executed.
                catga_vocabulary::count_side_effects(-1);
            }
            _ => {}
        }
        result
    }

    /// Sends a command on behalf of `work` (a subscriber's delivery, a job or a step), together with the work item's
    /// *cause*: the event or command that has led to the item. A saga that the command begins in the callee gets the
    /// events since that cause.
    async fn send_with_cause(
        &self,
        work: &CurrentWork,
        mut request: CallRequest,
        within: Duration,
    ) -> Result<CallAnswer, Fault> {
        let commands = &self.calls.commands;
        let node = &commands.node;
        let mut cause =
            work.cause(&*node.journal, &request.name, commands.ids.unrecorded()).await?;
        // If the chain of work items since the cause already includes this command, the chain is repeating itself.
        // Begin a new *round*, so that its sagas do not get the events that earlier sagas of the chain have received.
        if !cause.add(&request.name) {
            cause.begin_again(None);
        }
        let now_ms = node.host.wall_ms();
        let cause =
            CauseOfWork { cause, began_ms: now_ms, recorded_ms: now_ms, ..CauseOfWork::default() };
        let cause = cause.to_remote(&*node.journal).await?;
        request::set_cause(&mut request, &cause);

        let answer = self.send(request, Repeat::Command, within).await;

        // Two successive sagas of a chain must not receive the same event. Make any later saga that `work` begins skip
        // the events that the callee's sagas have received.
        let since_ms = cause.since_ms.unwrap_or(now_ms);
        let answered_ms = node.host.wall_ms();
        work.change_cause(|cause| cause.skip_remote(&answer.got, since_ms, answered_ms));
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

        // Send the incarnation of the callee's journal that this application remembers. The callee refuses the command
        // unless it runs on that journal or on a restore of it, which guards against a wrong data directory.
        match ImportRecord::known_incarnation(link, calls, within).await {
            Ok(Some(known)) => request.headers.set(header::INCARNATION, format_args!("{known:x}")),
            Ok(None) => {}
            Err(fault) => return fault.into(),
        }
        let time_left = within.saturating_sub(host.now() - began);
        saga_polls::call(calls, link, request, time_left).await
    }
}

/// Gives the `request` of a command the idempotency key that makes its repetitions safe. If the caller has set
/// no key, one is derived from the command's `id` and its `origin`.
fn set_key(request: &mut CallRequest, origin: u64, id: MessageId, context: &Context) {
    let key_of_id = || request::key_of(&[format!("{origin}/{id}").as_bytes()]);
    request.headers.set(header::KEY, key_of_caller(context).unwrap_or_else(key_of_id));
    if context.key_retention.is_some() {
        request.headers.set(header::REMEMBERED, key_retention_ms(context));
    }
}

/// Hashes the idempotency key in `context` together with its owner and its tenant; `None` if `context` has no key.
///
/// The callee scopes a key only by the calling application. Without the owner, two users of this application who chose
/// the same key would get each other's answers.
fn key_of_caller(context: &Context) -> Option<String> {
    let key = context.key.as_deref()?;
    let qualified = context.owner_of_key().unwrap_or_default();
    // Callees have recorded these hashes, so an owner that the program has chosen stays without its tenant.
    let mut owner = match context.key_owner.as_deref() {
        None => context.principal.as_deref().unwrap_or_default(),
        Some("") => "",
        Some(_) => &qualified,
    };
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
