use bytes::Bytes;
use catga_core::{Context, CurrentCall, Durable, Failure, Handle, Layer, Offset, Request, Service};
use catga_engine::IdempotencyKey;
use catga_host::BoxFuture;

use super::{Execution, UntypedDispatch};
use crate::base::telemetry::{AnsweredCommand, CommandOrigin, CommandResult, SlowCommands};
use crate::command::admission::PayloadHashes;
use crate::command::catalog::{JoinedError, JoinedHandler};
use crate::command::commit::JoinedJob;
use crate::command::faults::of_job;

impl<M, S, E, H> JoinedHandler for UntypedDispatch<M, S, E, H>
where
    M: Request,
    S: Service + Handle<M, Scope = Durable>,
    E: Layer,
    H: Layer,
{
    fn try_joined<'a>(
        &'a self,
        payload: &'a Bytes,
        context: &'a Context,
        joined: &'a JoinedJob<'a>,
        key: Option<(IdempotencyKey, PayloadHashes)>,
    ) -> BoxFuture<'a, Result<Offset, JoinedError>> {
        Box::pin(async move {
            let (dispatch, commands) = (&self.dispatch, &self.dispatch.commands);
            let mut traced = None;
            let stopwatch = dispatch.metrics.stopwatch(CommandOrigin::Local, || {
                &mut **traced.insert(Box::new(context.clone()))
            });
            let context = traced.as_deref().unwrap_or(context);
            let started = commands.node.host.now();
            let admitted =
                commands.admission.admit(M::NAME, payload, PayloadHashes::default(), context);
            let mut call = admitted.await?;
            if let Some((key, hashes)) = key {
                (call.key, call.hashes) = (Some(key), hashes);
            }
            call.joined = Some(joined);
            call.stopwatch = stopwatch.as_deref();
            let (mut message, watch) = (None, commands.node.error_texts.watch());
            let execution =
                dispatch.run_locally::<M>(&mut message, payload, context, &mut call, false);
            let (answer, offset) = match CurrentCall::of(context).scope(execution).await {
                Execution::Completed(answer, offset) => (answer, offset),
                Execution::Recorded(offset, _) => {
                    stopwatch.iter().for_each(|stopwatch| stopwatch.finish_recorded(call.id));
                    return Ok(offset);
                }
                Execution::Failed(fault) => {
                    commands.ids.check_expired(call.id, &fault);
                    (Err(Failure::Fault(of_job(fault))), None)
                }
            };
            let took = commands.node.host.now().saturating_sub(started);
            let result = CommandResult::of(&answer);
            dispatch.metrics.record(result, took);
            let is_slow = took >= dispatch.metrics.slow_threshold;
            if is_slow || matches!(result, CommandResult::Failed(_)) {
                let command = AnsweredCommand {
                    message: M::NAME,
                    result,
                    took,
                    is_slow,
                    id: Some(call.id),
                    position: offset.map(|offset| commands.node.position(offset)),
                    context,
                    watch,
                    stopwatch: stopwatch.as_deref(),
                };
                SlowCommands::note(&commands.node, &command);
            }
            if let Some(stopwatch) = &stopwatch {
                stopwatch.finish(&answer, Some(call.id));
            }
            let texts = &commands.node.error_texts;
            offset.ok_or_else(|| match answer {
                Err(Failure::Domain(rejection)) => Failure::Domain(texts.clean(watch, rejection)),
                Err(Failure::Fault(fault)) => Failure::Fault(texts.clean_fault(watch, fault)),
                Ok(_) => Failure::Domain(String::new()),
            })
        })
    }
}
