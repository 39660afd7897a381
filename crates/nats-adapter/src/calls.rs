//! Calls between applications, as requests of core NATS.

mod backlog;
mod batch;
mod claims;
mod lazy;
mod nodes;
mod serve;
pub(crate) mod wire;

use std::collections::HashMap;
use std::fmt;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::sync::Arc;

use async_nats::StatusCode;
use bytes::Bytes;
use catga_calls::{
    CallError, CallHandler, CallRequest, CallResponse, CallTransport, Roster, Serving,
    TRUST_ADVICE, check_application, check_message,
};
use catga_host::{BoxFuture, Host};
use futures_util::FutureExt;
use parking_lot::Mutex;
use tokio::sync::{OnceCell, watch};

use self::backlog::Backlog;
use self::batch::{Batched, Batcher};
use self::lazy::LazyConnection;
use self::nodes::Callees;
use crate::connection::link::RequestError;
use crate::{NatsConnection, NatsOptions};

/// After so many nodes have refused a call, it goes through the queue group.
const REFUSALS_MAX: usize = 4;

/// Carries the calls of an application's imports and exports over NATS. It needs no JetStream.
///
/// It connects when it is first used, and again whenever the connection is lost. Its clones share that connection. The
/// permissions of the server prove who calls: `docs/operate/nats.md` has them.
///
/// ```
/// use catga_nats_adapter::{NatsCalls, NatsOptions};
///
/// let nats = NatsCalls::new(NatsOptions::new("tls://nats:4222").user("orders", "secret"), "orders");
/// assert_eq!(nats.to_string(), "NATS at tls://nats:4222 as `orders`");
/// ```
///
/// # Subjects
///
/// | subject | content |
/// |---|---|
/// | `catga-call.CALLEE.CALLER.NAME` | the requests for the message `NAME`, to the queue group `CALLEE` |
/// | `catga-reply.CALLER.CALLEE.>` | the responses |
/// | `catga-reply.CALLEE.CALLER.>` | pings, and the requests for one node |
/// | `catga-reply.CALLEE.CALLEE.claims` | messages among the callee's nodes |
///
/// An application that makes no calls need not publish to `catga-call.*`. After you remove such a permission, calls
/// still work for up to a minute, and `catga.events` for ten minutes. `catga.contract` also works by `catga-reply`
/// alone.
///
/// A client in another language must set its inbox prefix to `catga-reply.CALLER.CALLEE`. A blank in the name of a
/// header, or a value that is not UTF-8, makes the callee reconnect.
///
/// # Failures
///
/// - A node does not start if a server is on another machine and the options have no credentials. If such a server asks
///   for no login, the exports report `work-failing`, and still serve. `trust_network` permits both.
/// - If NATS is down, the node starts, and a call is repeated until its deadline.
/// - If the server denies a subject, calls fail. Their errors or `/health` have the server's text. After 100 denials
///   within 100 ms, the client reconnects, and its open calls are repeated or end in doubt.
/// - If answers wait for over 2 s on a slow connection, the node refuses calls as `overloaded` until they are sent.
/// - A node of the callee that shuts down answers the requests that it has received. A request in transit is repeated
///   or ends in doubt.
/// - When a server shuts down, also in lame duck mode, open calls are repeated on another server. Calls to handlers
///   without a `Tx` end in doubt.
/// - When a server of a cluster freezes, its clients leave it within 2 s. A client that sends much data needs about
///   10 s.
/// - New calls avoid a frozen node of the callee within 2 s. That does not work with another language, or with narrower
///   permissions for `catga-reply`. The node then gets calls until NATS drops it, so set the server's `ping_interval`
///   to a few seconds.
#[derive(Clone)]
pub struct NatsCalls {
    shared: Arc<Shared>,
    trusts_network: bool,
}

struct Shared {
    options: NatsOptions,
    application: String,
    connection: LazyConnection,
    /// Has a receiver for each server that has stopped, and still has responses to send.
    closing: watch::Sender<()>,
    backlog: Backlog,
    batcher: Arc<Batcher>,
    callees: OnceCell<Arc<Callees>>,
    /// By callee. Each open call through the queue group holds a clone, since no ping watches its node.
    unwatched: Mutex<HashMap<String, Arc<()>>>,
}

#[derive(Clone, Copy)]
struct Call<'a> {
    host: &'a dyn Host,
    connection: &'a NatsConnection,
    callee: &'a str,
    /// That of the queue group.
    subject: &'a str,
    request: &'a CallRequest,
}

impl NatsCalls {
    /// Takes a URL, several URLs separated by commas, or `NatsOptions`. `application` is the name by which the other
    /// applications know this one.
    pub fn new(options: impl Into<NatsOptions>, application: impl Into<String>) -> Self {
        let options = options.into();
        let application = application.into();
        let (connection, closing, backlog, batcher, callees, unwatched) = Default::default();
        let shared = Shared {
            options,
            application,
            connection,
            closing,
            backlog,
            batcher,
            callees,
            unwatched,
        };
        Self { shared: Arc::new(shared), trusts_network: false }
    }

    /// Permits servers on other machines without any credentials. Each client of these servers can then call as any
    /// application, and answer for any.
    #[must_use]
    pub fn trust_network(self) -> Self {
        Self { trusts_network: true, ..self }
    }

    async fn connection(&self) -> Result<&NatsConnection, String> {
        let Shared { options, application, connection, .. } = &*self.shared;
        if let Some(open) = connection.get() {
            return Ok(open);
        }
        self.check()?;
        connection.open(options, wire::inbox_prefix(application, "*")).await
    }

    async fn send(
        &self,
        host: &dyn Host,
        callee: &str,
        request: CallRequest,
    ) -> Result<CallResponse, CallError> {
        let application = &self.shared.application;
        check_application(callee).and(check_message(&request.name)).map_err(CallError::NotSent)?;
        let connection = self.connection().await.map_err(CallError::NotSent)?;
        let link = connection.link();
        let subject = wire::subject(callee, application, &request.name);
        // Without a connection, the limit is that of a former server.
        if let Some(why) = link.outage() {
            return Err(CallError::NotSent(self.unreachable(why)));
        }
        if let Some(error) =
            link.denials().borrow().of_subscription().filter(|denial| wire::names_inbox(denial))
        {
            return Err(CallError::NotSent(self.denied(error)));
        }
        let call = Call { host, connection, callee, subject: &subject, request: &request };
        match self.send_to_a_node(call).await {
            Some(ended) => ended,
            None => {
                let _open =
                    self.shared.unwatched.lock().entry(callee.to_owned()).or_default().clone();
                self.send_on(&subject, call).await
            }
        }
    }

    /// Sends `call` to a node that answers pings. None if no handler has got it.
    async fn send_to_a_node(&self, call: Call<'_>) -> Option<Result<CallResponse, CallError>> {
        let Call { connection, callee, subject, request, .. } = call;
        let Shared { application, batcher, callees, .. } = &*self.shared;
        let start = || Callees::start(connection, application);
        let callees = callees.get_or_try_init(start).await.ok()?;
        let roster = callees.roster(callee)?;
        let prepared = roster.prepare(&request.name).await;
        for _ in 0..REFUSALS_MAX {
            if prepared.nodes().is_empty()
                || !callees.has_permit(connection, (callee, subject)).await
            {
                break;
            }
            // Further nodes may have answered meanwhile.
            let nodes = prepared.nodes();
            let node = &nodes[batcher.turn(subject).checked_rem(nodes.len() as u64)? as usize];
            let target = wire::node_subject(callee, application, node, &request.name);
            let is_given_up =
                prepared.silence_of(node).map(|()| !Roster::outlasts_silence(request));
            let ended = tokio::select! {
                biased;
                ended = self.send_on(&target, call) => ended,
                true = is_given_up => {
                    Err(CallError::Unknown(format!("a node of `{callee}` has fallen silent")))
                }
            };
            match ended {
                Ok(response) if response.headers.get(wire::NO_PERMIT).is_some() => {
                    callees.forget_permit(subject)
                }
                Err(CallError::NotSent(_)) => roster.note_refusal(node),
                ended => return Some(ended.inspect(|_| roster.note_response(node))),
            }
        }
        None
    }

    /// Sends `call` on `target`, which is its subject or that of one node.
    async fn send_on(&self, target: &str, call: Call<'_>) -> Result<CallResponse, CallError> {
        let Call { host, connection, callee, subject, request } = call;
        let batcher = &self.shared.batcher;
        let link = connection.link();
        match batcher.call(host, (subject, target, request), link.client().max_payload()).await {
            Batched::Answered(response) => {
                link.forget_denial_of(subject);
                Ok(response)
            }
            Batched::Lost(why) => Err(CallError::Unknown(self.unreachable(why))),
            Batched::Declined => {
                let response = self.send_alone(target, call).await?;
                batcher.note_offer(connection, (callee, subject.to_owned()), &response);
                Ok(response)
            }
        }
    }

    async fn send_alone(&self, target: &str, call: Call<'_>) -> Result<CallResponse, CallError> {
        let Call { callee, subject, request, .. } = call;
        let link = call.connection.link();
        let headers = wire::write_headers(&request.headers).map_err(CallError::NotSent)?;
        wire::check_size("request", wire::size(&headers, &request.body), link.client())
            .map_err(CallError::TooLarge)?;
        let pending = link.send_to(callee, target.to_owned(), headers, request.body.clone());
        let pending = pending.map_err(|why| CallError::NotSent(self.unreachable(why)))?;
        let Some(response) = pending.response().await else {
            return Err(CallError::Unknown(self.unreachable(RequestError::Disconnected)));
        };
        link.forget_denial_of(subject);
        if response.status == Some(StatusCode::NO_RESPONDERS) {
            let options = &self.shared.options;
            let why = format!("no node of `{callee}` serves calls on NATS at {options}");
            return Err(CallError::NotSent(why));
        }
        wire::read_response(response).map_err(CallError::Unknown)
    }

    fn unreachable(&self, why: impl fmt::Display) -> String {
        format!("cannot reach NATS at {} ({why})", self.shared.options)
    }

    fn denied(&self, error: &str) -> String {
        let Shared { options, application, .. } = &*self.shared;
        format!(
            "NATS at {options} denies a subject ({error}): let the user publish to catga-call.*.{application}.> and \
             catga-reply.*.{application}.>, and subscribe to catga-call.{application}.> and catga-reply.{application}.>; \
             callers need the inbox prefix catga-reply.CALLER.{application}"
        )
    }
}

impl CallTransport for NatsCalls {
    fn check(&self) -> Result<(), String> {
        let Shared { options, application, .. } = &*self.shared;
        check_application(application)?;
        options.servers.as_ref().map_err(Clone::clone)?;
        if self.trusts_network || options.is_protected() {
            return Ok(());
        }
        Err(format!(
            "NATS at {options} is on other machines, and each of its clients could call as any application: log in \
             (Nats__User and Nats__Password, Nats__Credentials, or Nats__TlsCert and Nats__TlsKey), or {TRUST_ADVICE}"
        ))
    }

    /// Two logins may be in different accounts.
    fn identity(&self) -> String {
        let options = &self.shared.options;
        let mut hasher = DefaultHasher::new();
        (options.login(), &options.tls_identity).hash(&mut hasher);
        format!("{self} {:x}", hasher.finish())
    }

    fn call(
        &self,
        host: &Arc<dyn Host>,
        callee: &str,
        request: CallRequest,
    ) -> BoxFuture<'static, Result<CallResponse, CallError>> {
        let this = self.clone();
        let host = host.clone();
        let callee = callee.to_owned();
        Box::pin(async move { this.send(&*host, &callee, request).await })
    }

    fn serve(&self, handler: Arc<dyn CallHandler>) -> BoxFuture<'static, Result<Serving, String>> {
        let this = self.clone();
        Box::pin(async move { serve::start(&this, handler).await })
    }

    fn claim_name(&self, claim: Bytes) -> BoxFuture<'static, Result<Option<Bytes>, String>> {
        let this = self.clone();
        Box::pin(async move { claims::send(&this, claim).await })
    }

    fn reports_loss(&self, callee: &str) -> bool {
        self.shared.unwatched.lock().get(callee).is_none_or(|open| Arc::strong_count(open) == 1)
    }

    fn flush(&self) -> BoxFuture<'static, ()> {
        let this = self.clone();
        Box::pin(async move { serve::flush(&this).await })
    }

    fn problem(&self) -> Option<String> {
        let lazy = &self.shared.connection;
        let Some(link) = lazy.get().map(NatsConnection::link) else { return lazy.failure() };
        if let Some(why) = link.outage() {
            return Some(self.unreachable(why));
        }
        let denied = link.denials().borrow().current().map(|error| self.denied(error));
        let options = &self.shared.options;
        let is_checked = self.trusts_network
            || options.is_protected_without_login()
            || link.client().server_info().auth_required;
        denied.or_else(|| self.shared.backlog.problem()).or_else(|| {
            (!is_checked).then(|| {
                format!(
                    "NATS at {options} asks for no login, so each of its clients can call as any application: give it \
                     users with permissions, or {TRUST_ADVICE}"
                )
            })
        })
    }
}

catga_host::format_as!(
    Display for NatsCalls, |calls| "NATS at {} as `{}`", calls.shared.options, calls.shared.application
);

catga_host::format_as!(Debug for NatsCalls, |calls| "NatsCalls({calls})");

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_check_names_the_cause_and_no_password() {
        let remote = NatsCalls::new("nats.example.com", "orders");
        for (calls, cause) in [
            (NatsCalls::new("localhost", "orders.>"), "cannot name an application"),
            (NatsCalls::new("http://orders:secret@a", "orders").trust_network(), "scheme"),
            (remote.clone(), "trust_network"),
        ] {
            let error = calls.check().expect_err("it is invalid");
            assert!(error.contains(cause) && !error.contains("secret"), "{error}");
        }
        assert_eq!(remote.trust_network().check(), Ok(()));
        let with_login = NatsCalls::new("orders:secret@nats.example.com", "orders");
        assert_eq!(with_login.check(), Ok(()));
        let other_login = NatsCalls::new("partner:secret@nats.example.com", "orders");
        assert_ne!(other_login.identity(), with_login.identity());
        let shown = "NatsCalls(NATS at nats://nats.example.com:4222 as `orders`)";
        assert_eq!(format!("{with_login:?}"), shown);
    }
}
