//! Passes the calls of an application to its handler, and publishes the responses.

use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use async_nats::{HeaderMap, Message, Subject, Subscriber};
use bytes::Bytes;
use catga_calls::{CallHandler, CallRequest, CallResponse, Serving, header};
use catga_vocabulary::{Fault, FaultCode};
use futures_util::{FutureExt, StreamExt, stream};
use tokio::sync::{oneshot, watch};
use tokio::task::{JoinSet, unconstrained};

use super::batch::{self, BatchServer};
use super::nodes::{NodeAddress, Permits};
use super::{Backlog, NatsCalls, claims, wire};
use crate::connection::link::{Link, RequestError};

const ECHO_TIMEOUT: Duration = Duration::from_secs(3);

/// It holds no connection, so that it does not keep its own thread alive.
struct CallServer {
    link: Link,
    application: String,
    backlog: Backlog,
}

/// Stops its server when it is dropped.
struct Stop {
    /// The server keeps what it gets until it has sent its last response.
    stop: Option<oneshot::Sender<watch::Receiver<()>>>,
    calls: NatsCalls,
}

impl Drop for Stop {
    fn drop(&mut self) {
        drop(self.stop.take().map(|stop| stop.send(self.calls.shared.closing.subscribe())));
    }
}

/// Joins the queue group of the application, and waits until the server knows that.
pub(super) async fn start(
    calls: &NatsCalls,
    handler: Arc<dyn CallHandler>,
) -> Result<Serving, String> {
    let connection = calls.connection().await?;
    let application = calls.shared.application.clone();
    let link = connection.link();
    let client = connection.client();
    let subject = wire::subject(&application, "*", ">");
    let requests = link.enqueue(client.queue_subscribe(subject, application.clone()));
    let requests = requests.map_err(|why| calls.unreachable(why))?;
    let claims =
        link.subscribe(wire::claims(&application)).map_err(|why| calls.unreachable(why))?;
    let address = NodeAddress::new(link, &application, handler.host())
        .map_err(|why| calls.unreachable(why))?;
    let echoed = connection.thread().timeout(ECHO_TIMEOUT, link.echo(&application)).await;
    let echoed = echoed.unwrap_or(Err(RequestError::TimedOut(ECHO_TIMEOUT)));
    echoed.map_err(|why| calls.unreachable(why))?;
    if let Some(error) = link.denials().borrow().of_subscription() {
        return Err(calls.denied(error));
    }
    let (stop, dropped) = oneshot::channel();
    connection.thread().spawn(
        CallServer { link: link.clone(), application, backlog: calls.shared.backlog.clone() }
            .run(requests, address, claims, handler, dropped),
    );
    Ok(Box::new(Stop { stop: Some(stop), calls: calls.clone() }))
}

/// Waits until NATS has the responses of the servers that have stopped.
pub(super) async fn flush(calls: &NatsCalls) {
    calls.shared.closing.closed().await;
    if let Some(connection) = calls.shared.connection.get() {
        // Without a connection, their calls time out.
        let _ = connection.link().echo(&calls.shared.application).await;
    }
}

impl CallServer {
    async fn run(
        self,
        mut requests: Subscriber,
        mut address: NodeAddress,
        mut claims: Subscriber,
        handler: Arc<dyn CallHandler>,
        mut dropped: oneshot::Receiver<watch::Receiver<()>>,
    ) {
        let mut responses = JoinSet::new();
        let mut permits = Permits::default();
        let (batches, answers) = BatchServer::new(&self.link, &self.backlog, handler.host());
        responses.spawn(answers);
        let mut watch = pin!(self.backlog.watch(&self.link, &self.application));
        let closing = loop {
            // Not biased, so that many calls on one subject delay neither the other nor pings.
            let next = async {
                tokio::select! {
                    message = requests.next() => message.zip(Some(false)),
                    message = address.next() => message.zip(Some(true)),
                }
            };
            tokio::select! {
                biased;
                closing = &mut dropped => break closing,
                never = &mut watch => match never {},
                Some(_) = responses.join_next() => {}
                Some(claim) = claims.next() => match claim.reply {
                    Some(_) => claims::answer(&self.link, &self.application, claim, &*handler),
                    None => permits.add(&claim.payload),
                },
                next = next => match next {
                    Some((message, true)) if !permits.covers(&message.subject) => {
                        self.refuse_at_once(&message, wire::no_permit());
                    }
                    Some((message, false)) if self.is_proof(&message) => self.announce(&message),
                    Some((message, _)) if self.backlog.has_late_answers() => {
                        let why = "the answers of this node wait for its connection to NATS";
                        let overloaded = Fault::new(FaultCode::Overloaded, why);
                        self.refuse_at_once(&message, wire::problem(&overloaded));
                    }
                    Some((message, _)) if batch::is_batch(&message) => {
                        self.handle_batch(&message, &*handler, &batches);
                    }
                    Some((message, _)) => self.handle(&message, &*handler, &mut responses),
                    None => return,
                },
            }
        };
        drop((handler, claims, batches));
        self.leave(requests, &mut address).await;
        // It still answers pings, so that the callers wait for these responses.
        tokio::select! {
            _ = address.next() => {}
            () = async { while responses.join_next().await.is_some() {} } => {}
        }
        drop((address, closing));
    }

    /// True for an empty batch, by which a caller proves its permission, if this node may tell the others.
    fn is_proof(&self, message: &Message) -> bool {
        message.payload.is_empty()
            && batch::is_batch(message)
            && batch::may_answer_often(&self.link)
    }

    fn announce(&self, proof: &Message) {
        if let Some((_, _, reply)) = self.accept(proof) {
            Permits::announce(&self.link, &self.application, &proof.subject, reply);
        }
    }

    /// Leaves the queue group. The callers of the requests that have arrived can try another node at once. The client
    /// drops those that are still on their way, so they are repeated or end in doubt.
    async fn leave(&self, mut requests: Subscriber, address: &mut NodeAddress) {
        if requests.drain().await.is_err() {
            return;
        }
        let stopped = Fault::new(FaultCode::ShuttingDown, "this node serves no more calls");
        let mut arrived = requests.chain(stream::iter(address.close().await));
        while let Some(message) = arrived.next().await {
            self.refuse(&message, wire::problem(&stopped)).await;
        }
    }

    async fn refuse(&self, message: &Message, refusal: CallResponse) {
        if let Some((_, _, reply)) = self.accept(message) {
            respond(&self.link, reply, refusal).await;
        }
    }

    /// Without room in the queue of the connection, the call times out.
    fn refuse_at_once(&self, message: &Message, refusal: CallResponse) {
        unconstrained(self.refuse(message, refusal)).now_or_never();
    }

    /// The caller, the name and the reply subject of a request that may be answered.
    fn accept<'a>(&self, message: &'a Message) -> Option<(&'a str, &'a str, Subject)> {
        let (caller, name) = wire::read_subject(&message.subject, &self.application)?;
        let reply = message.reply.as_ref()?;
        if !wire::is_inbox_of(reply, caller) {
            tracing::warn!(
                subject = %message.subject,
                %reply,
                "ignored a call whose reply subject is not its caller's: set the client's inbox prefix to {}",
                wire::inbox_prefix(caller, &self.application)
            );
            return None;
        }
        Some((caller, name, reply.clone()))
    }

    fn handle(&self, message: &Message, handler: &dyn CallHandler, responses: &mut JoinSet<()>) {
        let Some((caller, name, reply)) = self.accept(message) else { return };
        let headers = wire::read_headers(message.headers.as_ref());
        let body = message.payload.clone();
        let response = handler.handle(caller, CallRequest { name: name.to_owned(), headers, body });
        let link = self.link.clone();
        let backlog = self.backlog.clone();
        responses.spawn(async move {
            let response = response.await.unwrap_or_else(wire::stopped);
            backlog.note_answer();
            respond(&link, reply, response).await;
        });
    }

    fn handle_batch(&self, message: &Message, handler: &dyn CallHandler, batches: &BatchServer) {
        if let Some((caller, name, reply)) = self.accept(message)
            && let Err(fault) = batches.handle(handler, (caller, name, &reply), &message.payload)
        {
            self.refuse_at_once(message, wire::problem(&fault));
        }
    }
}

async fn respond(link: &Link, reply: Subject, response: CallResponse) {
    let written = write(link, response).or_else(|problem| write(link, problem));
    if let Ok((headers, body)) = written {
        // If it cannot be sent, the call times out.
        let _ = link.client().publish_with_headers(reply, headers, body).await;
    }
}

/// The message of a response, or the response that says why there is none.
fn write(link: &Link, response: CallResponse) -> Result<(HeaderMap, Bytes), CallResponse> {
    let invites_batches = BatchServer::invites(link, &response);
    let CallResponse { status, mut headers, body } = response;
    headers.set(header::STATUS, status);
    let mut headers =
        wire::write_headers(&headers).map_err(|why| wire::in_doubt(FaultCode::Internal, why))?;
    wire::check_size("answer", wire::size(&headers, &body), link.client())
        .map_err(|why| wire::in_doubt(FaultCode::AnswerTooLarge, why))?;
    if invites_batches {
        batch::offer(&mut headers, &body, link.client().max_payload());
    }
    Ok((headers, body))
}
