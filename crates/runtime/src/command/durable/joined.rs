use std::future::poll_fn;
use std::pin::pin;

use bytes::Bytes;
use catga_core::{Context, CurrentCall, Failure, Offset};
use catga_engine::IdempotencyKey;
use catga_host::BoxFuture;

use super::UntypedDispatch;
use super::run::{Execution, Run};
use crate::base::telemetry::{AnsweredCommand, CommandOrigin, CommandResult, SlowCommands};
use crate::command::admission::PayloadHashes;
use crate::command::catalog::{JoinedError, JoinedHandler};
use crate::command::commit::JoinedJob;
use crate::command::faults::of_job;

impl JoinedHandler for UntypedDispatch {
    fn try_joined<'a>(
        &'a self,
        payload: &'a Bytes,
        context: &'a Context,
        joined: &'a JoinedJob<'a>,
        key: Option<(IdempotencyKey, PayloadHashes)>,
    ) -> BoxFuture<'a, Result<Offset, JoinedError>> {
        Box::pin(async move {
            let path = &*self.path;
            let commands = &*self.path.commands;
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
                (run.call.key, run.call.hashes) = (Some(key), hashes);
            }
            (run.call.joined, run.call.stopwatch) = (Some(joined), stopwatch.as_deref());
            let id = run.call.id;
            let watch = commands.node.error_texts.watch();
            let mut current = CurrentCall::of(context);
            let executed = {
                let mut running = pin!(run.locally(false));
                poll_fn(|cx| current.enter(|| running.as_mut().poll(cx))).await
            };
            let (answer, offset) = match executed {
                Ok(Execution::Completed(answer, offset)) => (answer, offset),
                Ok(Execution::Recorded(offset, _)) => {
                    stopwatch.iter().for_each(|it| it.finish(CommandResult::Done, Some(id)));
                    return Ok(offset);
                }
                Err(fault) => {
                    commands.ids.check_expired(id, &fault);
                    (Err(Failure::Fault(of_job(fault))), None)
                }
            };
            let took = commands.node.host.now().saturating_sub(started);
            let result = CommandResult::of(&answer, |it| it.code);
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
                // Within the call, the log line of a slow command gets the correlation id.
                current.enter(|| stopwatch.finish(result, Some(id)));
            }
            let texts = &commands.node.error_texts;
            offset.ok_or_else(|| match answer {
                Err(Failure::Domain(_)) => {
                    Failure::Domain(texts.clean(watch, run.typed.rejection_text()))
                }
                Err(Failure::Fault(fault)) => {
                    Failure::Fault(texts.clean_fault(watch, fault.unwrapped()))
                }
                Ok(()) => Failure::Domain(String::new()),
            })
        })
    }
}
