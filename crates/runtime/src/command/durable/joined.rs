//! Runs the command of a work item: of a job, of a saga's step, or of a message in an inbox.
//!
//! The item *joins* its own writes to the effect of the command, so that both commit together or not at all. For
//! example, the effect of a sent command also removes the record of the job, which therefore cannot run twice. The
//! handler always runs on this node, and the edge layers (the middleware around a direct call) are skipped.

use std::future::poll_fn;
use std::pin::pin;

use bytes::Bytes;
use catga_engine::IdempotencyKey;
use catga_host::BoxFuture;
use catga_vocabulary::{Context, CurrentCall, Failure, Offset};

use super::UntypedDispatch;
use super::run::{Execution, Run};
use super::typed_call::{TypedCall, UntypedAnswer};
use crate::base::error_texts::{ErrorTexts, ErrorWatch};
use crate::base::telemetry::{AnsweredCommand, CommandOrigin, CommandResult, SlowCommands};
use crate::command::admission::PayloadHashes;
use crate::command::catalog::{JoinedError, JoinedHandler};
use crate::command::commit::JoinedWork;
use crate::command::faults::with_remedy_for_work;

impl JoinedHandler for UntypedDispatch {
    fn try_joined<'a>(
        &'a self,
        payload: &'a Bytes,
        context: &'a Context,
        joined: &'a JoinedWork<'a>,
        key: Option<(IdempotencyKey, PayloadHashes)>,
    ) -> BoxFuture<'a, Result<Offset, JoinedError>> {
        Box::pin(async move {
            let path = &*self.path;
            let commands = &*self.path.commands;

            // The stopwatch may write its span into the context. Only in that case is the context copied.
            let mut traced = None;
            let stopwatch = path.metrics.stopwatch(CommandOrigin::Local, || {
                &mut **traced.insert(Box::new(context.clone()))
            });
            let context = traced.as_deref().unwrap_or(context);

            let started = commands.node.host.now();
            let admitted =
                commands.admission.admit(path.name, payload, PayloadHashes::default(), context);
            let call = admitted.await?;
            let mut typed = (self.new_call)();
            let mut run = Run { path, typed: &mut *typed, payload, context, call };
            if let Some((key, hashes)) = key {
                run.call.key = Some(key);
                run.call.hashes = hashes;
            }
            run.call.joined = Some(joined);
            run.call.stopwatch = stopwatch.as_deref();

            let id = run.call.id;
            let watch = commands.node.error_texts.watch();
            let mut current = CurrentCall::of(context);
            let executed = {
                // Do not search the journal for a recorded answer. The command has a new id, and the work item's
                // conditions reject a second effect.
                let may_be_retry = false;
                let mut running = pin!(run.locally(may_be_retry));
                poll_fn(|cx| current.enter(|| running.as_mut().poll(cx))).await
            };

            let (answer, offset) = match executed {
                Ok(Execution::Completed(answer, offset)) => (answer, offset),
                Ok(Execution::Recorded(offset, _)) => {
                    if let Some(stopwatch) = &stopwatch {
                        stopwatch.finish(CommandResult::Done, Some(id));
                    }
                    return Ok(offset);
                }
                Err(fault) => {
                    commands.ids.check_expired(id, &fault);
                    (Err(Failure::Fault(with_remedy_for_work(fault))), None)
                }
            };

            let took = commands.node.host.now().saturating_sub(started);
            let result = CommandResult::of(&answer, |rejection| rejection.code);
            path.metrics.record(result, took);
            let is_slow = took >= path.metrics.slow_threshold;
            if is_slow || matches!(result, CommandResult::Failed(_)) {
                let command = AnsweredCommand {
                    message: path.name,
                    result,
                    took,
                    is_slow,
                    id: Some(id),
                    position: offset.map(|offset| commands.node.position(offset)),
                    context,
                    watch,
                    stopwatch: stopwatch.as_deref(),
                };
                SlowCommands::note(&commands.node, &command);
            }
            if let Some(stopwatch) = &stopwatch {
                // Enter the call's context first, so that the log line of a slow command gets the correlation id.
                current.enter(|| stopwatch.finish(result, Some(id)));
            }

            // A recorded rejection is a success here, since the work item's writes have committed with it.
            offset.ok_or_else(|| {
                error_for_work(answer, &*run.typed, &commands.node.error_texts, watch)
            })
        })
    }
}

/// Turns an answer that was not recorded into the error of the work item. The item stores the text of this error, so
/// the text is encrypted if the node has root keys for personal data.
fn error_for_work(
    answer: UntypedAnswer,
    typed: &dyn TypedCall,
    texts: &ErrorTexts,
    watch: ErrorWatch,
) -> JoinedError {
    match answer {
        Err(Failure::Domain(_)) => Failure::Domain(texts.clean(watch, typed.rejection_text())),
        Err(Failure::Fault(fault)) => Failure::Fault(texts.clean_fault(watch, fault.unwrapped())),
        // Not reached, since a reply is always recorded.
        Ok(()) => Failure::Domain(String::new()),
    }
}
