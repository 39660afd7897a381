//! Passes the calls of an application to its handler, and publishes the responses.

use std::sync::Arc;
use std::time::Duration;

use async_nats::{Client, HeaderMap, Message, Subject, Subscriber};
use bytes::Bytes;
use catga_calls::{CallHandler, CallRequest, CallResponse, Serving, header};
use catga_core::{Fault, FaultCode, Outcome};
use futures_util::StreamExt;
use tokio::sync::{oneshot, watch};
use tokio::task::JoinSet;

use super::{Backlog, NatsCalls, wire};
use crate::NatsConnection;
use crate::connection::link::RequestError;

const PROBE_TIMEOUT: Duration = Duration::from_secs(3);

/// The queue of the client is bounded only by the number of messages. So a larger answer waits for the socket.
const LARGE_BYTES: usize = 4 << 10;

/// It holds no connection, so that it does not keep its own thread alive.
struct CallServer {
    client: Client,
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
    let (connection, application) = (calls.connection().await?, calls.shared.application.clone());
    let (link, client) = (connection.link(), connection.client().clone());
    let subject = wire::subject(&application, "*", ">");
    let requests = link.enqueue(client.queue_subscribe(subject, application.clone()));
    let requests = requests.map_err(|why| calls.unreachable(why))?;
    probe(connection, &application).await.map_err(|why| calls.unreachable(why))?;
    if let Some(error) = link.denials().borrow().of_subscription() {
        return Err(calls.denied(error));
    }
    let (stop, dropped) = oneshot::channel();
    connection.thread().spawn(
        CallServer { client, application, backlog: calls.shared.backlog.clone() }
            .run(requests, handler, dropped),
    );
    Ok(Box::new(Stop { stop: Some(stop), calls: calls.clone() }))
}

/// Waits until NATS has the responses of the servers that have stopped.
pub(super) async fn flush(calls: &NatsCalls) {
    calls.shared.closing.closed().await;
    if let Some(connection) = calls.shared.connection.get() {
        // Without a connection, their calls time out.
        let _ = probe(connection, &calls.shared.application).await;
    }
}

/// Waits until the server has handled all that was sent before, which the client's `flush` does not. It sends a message
/// to this connection, on a subject that each application may use. A denial is an answer too.
async fn probe(connection: &NatsConnection, application: &str) -> Result<(), RequestError> {
    let (link, client) = (connection.link(), connection.client());
    let inbox = client.new_inbox();
    let id = inbox.rsplit('.').next().unwrap_or_default();
    let subject = wire::subject(application, application, &format!("catga.probe.{id}"));
    let (mut denials, mut losses) = (link.denials(), link.losses());
    let mut echo = link.subscribe(subject.clone())?;
    // It has no reply subject, so the queue group ignores it.
    link.enqueue(client.publish(subject.clone(), Bytes::new()))?;
    let answer = async {
        tokio::select! {
            Some(_) = echo.next() => Ok(()),
            _ = denials.wait_for(|it| it.of_subscription().is_some() || it.names(&subject)) => Ok(()),
            _ = losses.changed() => Err(RequestError::Disconnected),
        }
    };
    let answer = connection.thread().timeout(PROBE_TIMEOUT, answer).await;
    // An application that only answers needs no permission to call.
    link.forget_denial_of(&subject);
    answer.unwrap_or(Err(RequestError::TimedOut(PROBE_TIMEOUT)))
}

impl CallServer {
    async fn run(
        self,
        mut requests: Subscriber,
        handler: Arc<dyn CallHandler>,
        mut dropped: oneshot::Receiver<watch::Receiver<()>>,
    ) {
        let mut responses = JoinSet::new();
        let _closing = loop {
            tokio::select! {
                biased;
                closing = &mut dropped => break closing,
                Some(_) = responses.join_next() => {}
                message = requests.next() => match message {
                    Some(message) if self.backlog.has_late_answers() => {
                        let why = "the answers of this node wait for its connection to NATS";
                        self.refuse(&message, &Fault::new(FaultCode::Overloaded, why)).await;
                    }
                    Some(message) => self.handle(&message, &*handler, &mut responses),
                    None => return,
                },
            }
        };
        drop(handler);
        self.leave(requests).await;
        while responses.join_next().await.is_some() {}
    }

    /// Leaves the queue group. The callers of the requests that have arrived can try another node at once. The client
    /// drops those that are still on their way, so they are repeated or end in doubt.
    async fn leave(&self, mut requests: Subscriber) {
        if requests.drain().await.is_err() {
            return;
        }
        let stopped = Fault::new(FaultCode::ShuttingDown, "this node serves no more calls");
        while let Some(message) = requests.next().await {
            self.refuse(&message, &stopped).await;
        }
    }

    async fn refuse(&self, message: &Message, fault: &Fault) {
        if let Some((_, _, reply)) = self.accept(message) {
            respond(&self.client, reply, wire::problem(fault)).await;
        }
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
        let (headers, body) =
            (wire::read_headers(message.headers.as_ref()), message.payload.clone());
        let response = handler.handle(caller, CallRequest { name: name.to_owned(), headers, body });
        let (client, backlog) = (self.client.clone(), self.backlog.clone());
        responses.spawn(async move {
            let stopped = || in_doubt(FaultCode::InDoubt, "the node has stopped".to_owned());
            let response = response.await.unwrap_or_else(stopped);
            backlog.watch(respond(&client, reply, response)).await;
        });
    }
}

async fn respond(client: &Client, reply: Subject, response: CallResponse) {
    let written = write(client, response).or_else(|problem| write(client, problem));
    if let Ok((headers, body)) = written {
        let is_large = body.len() > LARGE_BYTES;
        // If it cannot be sent, the call times out.
        if client.publish_with_headers(reply, headers, body).await.is_ok() && is_large {
            let _ = client.flush().await;
        }
    }
}

/// The message of a response, or the response that says why there is none.
fn write(client: &Client, response: CallResponse) -> Result<(HeaderMap, Bytes), CallResponse> {
    let CallResponse { status, mut headers, body } = response;
    headers.set(header::STATUS, status);
    let headers =
        wire::write_headers(&headers).map_err(|why| in_doubt(FaultCode::Internal, why))?;
    wire::check_size("answer", &headers, &body, client)
        .map_err(|why| in_doubt(FaultCode::AnswerTooLarge, why))?;
    Ok((headers, body))
}

fn in_doubt(code: FaultCode, why: String) -> CallResponse {
    wire::problem(&Fault::new(code, why).with_outcome(Outcome::Unknown))
}
