//! Admits the requests of other applications, and spawns a task for each.
//!
//! A *medium* is a channel on which requests arrive: a transport such as NATS, or the HTTP server. Several exports may
//! share a medium, and the name of the caller then selects the export. A request is refused if its caller is unknown,
//! if the node serves too many requests, or if the node shuts down.
//!
//! A medium also answers *claims*: the messages by which nodes find out which journal serves under an application name.

use std::future::ready;
use std::sync::{Arc, Weak};

use bytes::Bytes;
use catga_calls::{CallHandler, CallRequest, CallResponse, header};
use catga_host::{BoxFuture, Host};
use catga_vocabulary::{CatchPanic, Fault, FaultCode, Outcome};
use tokio::sync::oneshot;

use super::audience::Audience;
use super::name_claim::NameClaim;
use super::server::{IN_FLIGHT_MAX, SET};
use crate::applications::copies::page;
use crate::base::lifecycle::shutting_down;
use crate::base::race::unless;
use crate::calls::answer::CallAnswer;
use crate::command::catalog::Handler;
use crate::node::NodeInner;

/// Handles the requests that arrive on one transport, or over HTTP.
pub(super) struct Medium {
    /// Weak, so that a transport does not keep the node alive.
    pub(super) node: Weak<NodeInner>,
    /// The identity of the transport; `None` for HTTP.
    pub(super) name: Option<String>,
    /// Keeps nodes with another journal from serving under this application's name. `None` for HTTP, and for stateless
    /// exports, whose nodes may each have a journal of their own.
    pub(super) claim: Option<NameClaim>,
}

impl CallHandler for Medium {
    fn handle(
        &self,
        caller: &str,
        request: CallRequest,
    ) -> BoxFuture<'static, Option<CallResponse>> {
        match self.admit_and_spawn(caller, request) {
            Ok(response) => Box::pin(async { response.await.ok() }),
            Err(fault) => Box::pin(ready(Some(fault_response(fault)))),
        }
    }

    fn answer_claim(&self, claim: &[u8]) -> Option<Bytes> {
        let own = self.claim.as_ref()?;
        // Once this node is dropped, stop answering claims, so that another journal can take over the application name.
        if self.node.strong_count() == 0 {
            return None;
        }
        own.answer(claim)
    }

    fn host(&self) -> Option<Arc<dyn Host>> {
        Some(self.node.upgrade()?.context.host.clone())
    }
}

impl Medium {
    /// Admits `request`, and spawns the task that answers it. The receiver gets no response if the node stops first.
    fn admit_and_spawn(
        &self,
        caller: &str,
        mut request: CallRequest,
    ) -> Result<oneshot::Receiver<CallResponse>, Fault> {
        let node = self.node.upgrade().ok_or_else(shutting_down)?;
        let denied =
            || Fault::denied(format!("the application `{caller}` is no caller of an export here"));
        let server = node.applications.server.clone().ok_or_else(denied)?;
        let admits_caller = |audience: &Audience| {
            audience.medium == self.name && audience.callers.contains_key(caller)
        };
        let audience_index = server.audiences.iter().position(admits_caller).ok_or_else(denied)?;

        let permit = server.in_flight.clone().try_acquire_owned().map_err(|_| overloaded())?;
        // A shutdown waits for each request that holds an `awaited` permit. Take no such permit for an importer's long
        // poll or for a saga, since another node can answer those requests.
        let entry = node.scheduling.scheduler.catalog.get(&request.name);
        let is_saga = entry.is_ok_and(|entry| matches!(entry.handler, Handler::Saga(_)));
        let delays_shutdown = !is_saga && request.name != page::NAME;
        let awaited = delays_shutdown.then(|| server.awaited.clone().try_acquire_owned());
        // Check `draining` only after taking the permit. In the opposite order, a shutdown could begin in between and
        // not wait for this request.
        if server.draining.get() >= SET {
            return Err(shutting_down());
        }

        // Callers that wait for slow sagas must not take all permits. Once half are taken, mark the request as `BRIEF`:
        // it then waits only a moment, and answers that the saga is still running.
        if is_saga
            && server.in_flight.available_permits() < IN_FLIGHT_MAX / 2
            && caller_asks_again(&request)
        {
            request.headers.set(header::BRIEF, true);
        }

        let (sender, receiver) = oneshot::channel();
        let host = node.context.host.clone();
        let caller = caller.to_owned();
        let task = async move {
            let audience = &server.audiences[audience_index];
            let respond =
                CatchPanic::new(audience.respond(node, &server.running, &caller, request));
            let Some(response) = unless(server.stopped.reach(SET), respond).await else {
                return;
            };
            let response = response.unwrap_or_else(|panic| {
                tracing::error!(caller, panic, "decoding or encoding a call has panicked");
                Err(Fault::new(FaultCode::Panicked, "the request was not completed")
                    .with_outcome(Outcome::Unknown))
            });

            // The permits are released last, so that a shutdown goes on only after the response is passed on.
            let _ = sender.send(response.unwrap_or_else(fault_response));
            drop(awaited);
            drop(permit);
        };
        drop(host.spawn("call", Box::pin(task)));
        Ok(receiver)
    }
}

/// True if the caller will repeat `request` when told that its saga is still running. Jobs and saga steps, which have
/// the header `JOB_SINCE`, always do so. A direct call does so if it has the header `BRIEF`, with either value.
fn caller_asks_again(request: &CallRequest) -> bool {
    request.headers.get(header::JOB_SINCE).is_some() || request.headers.get(header::BRIEF).is_some()
}

fn overloaded() -> Fault {
    let message = format!("this node serves {IN_FLIGHT_MAX} calls; try again later");
    Fault::new(FaultCode::Overloaded, message)
}

fn fault_response(fault: Fault) -> CallResponse {
    // A fault is always written as JSON. The flag only selects the format of a reply or a rejection.
    let is_json = false;
    CallAnswer::from(fault).into_response(is_json, None)
}
