use bytes::Bytes;
use catga_core::{Context, CurrentCall, Durable, Failure, Handle, Layer, Offset, Request, Service};
use catga_host::BoxFuture;

use super::command_log::result;
use super::{Execution, UntypedDispatch};
use crate::agenda::catalog::JoinedHandler;
use crate::commit::{JoinedJob, PayloadHashes};

impl<M, S, E, H> JoinedHandler for UntypedDispatch<M, S, E, H>
where
    M: Request,
    S: Service + Handle<M, Scope = Durable>,
    E: Layer,
    H: Layer,
{
    fn run_joined<'a>(
        &'a self,
        payload: &'a Bytes,
        context: &'a Context,
        joined: &'a JoinedJob<'a>,
    ) -> BoxFuture<'a, Result<Offset, String>> {
        Box::pin(async move {
            let (dispatch, committer) = (&self.dispatch, &self.dispatch.committer);
            let started = committer.host.now();
            let admitted = committer.admit(M::NAME, payload, PayloadHashes::default(), context);
            let mut call = admitted.await.map_err(|fault| fault.to_string())?;
            call.joined = Some(joined);
            let mut message = None;
            let execution =
                dispatch.run_locally::<M>(&mut message, payload, context, &mut call, false);
            let (answer, offset) = match CurrentCall::of(context).scope(execution).await {
                Execution::Completed(answer, offset) => (answer, offset),
                Execution::Recorded(offset, _) => return Ok(offset),
                Execution::Failed(fault) => {
                    committer.check_expired(call.id, &fault);
                    (Err(Failure::Fault(fault)), None)
                }
            };
            dispatch.metrics.record(result(&answer), committer.host.now().saturating_sub(started));
            offset
                .ok_or_else(|| answer.err().map(|failure| failure.to_string()).unwrap_or_default())
        })
    }
}
