//! Passes each call of a batch to the handler, and sends the answers that are ready together.

use std::pin::pin;
use std::sync::Arc;
use std::task::{Context, Poll, Wake, Waker};

use async_nats::{Client, Subject};
use catga_calls::{CallHandler, CallRequest, CallResponse, header};
use catga_host::{BoxFuture, Host};
use catga_vocabulary::{Fault, FaultCode};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;
use tokio::sync::mpsc;
use tokio::task::unconstrained;

use super::departure::Departure;
use super::format::{self, EncodedPart, Part};
use crate::calls::{Backlog, wire};
use crate::connection::link::Link;

/// The most batches that begin while answers wait for the connection.
const BEGUN_MAX: usize = 1024;

/// A call whose handler has begun.
struct Begun {
    /// The reply subject of its batch.
    reply: Subject,
    number: u64,
    response: BoxFuture<'static, Option<CallResponse>>,
}

/// Takes the batches for one handler.
pub(in crate::calls) struct BatchServer {
    link: Link,
    begun: mpsc::Sender<Vec<Begun>>,
}

/// The waker of the responses. It lets the host finish further ones before they are sent.
struct Gathering {
    departure: Arc<Departure>,
    host: Option<Arc<dyn Host>>,
}

impl BatchServer {
    /// Also returns the task that sends the answers. That ends with the last answer after the server is dropped.
    pub(in crate::calls) fn new(
        link: &Link,
        backlog: &Backlog,
        host: Option<Arc<dyn Host>>,
    ) -> (Self, impl Future<Output = ()> + use<>) {
        let (begun, receiver) = mpsc::channel(BEGUN_MAX);
        let gathering = Arc::new(Gathering { departure: Arc::default(), host });
        let task = answer_all(link.client().clone(), backlog.clone(), gathering, receiver);
        (Self { link: link.clone(), begun }, task)
    }

    /// True if further calls of the message that has this `response` should come in batches.
    ///
    /// Those of a handler without a `Tx` do not. They spread over the nodes, and a lost message leaves only one in doubt.
    pub(in crate::calls) fn invites(link: &Link, response: &CallResponse) -> bool {
        response.status == 200
            && response.headers.get(header::EXTERNAL).is_none()
            && may_answer_often(link)
    }

    /// Begins all calls in `batch`, or none.
    ///
    /// # Errors
    /// Says why it has begun none. The caller then sends each alone.
    pub(in crate::calls) fn handle(
        &self,
        handler: &dyn CallHandler,
        (caller, name, reply): (&str, &str, &Subject),
        batch: &[u8],
    ) -> Result<(), Fault> {
        let busy = |why| Fault::new(FaultCode::Overloaded, why);
        if !may_answer_often(&self.link) {
            return Err(busy("NATS has denied an answer of this node, so it takes no batches"));
        }
        let room = self.begun.try_reserve().map_err(|_| busy("too many batches wait"))?;
        let parts =
            format::unpack(batch).ok_or_else(|| Fault::invalid("the batch is malformed"))?;
        let begin = |Part { number, headers, body, .. }| Begun {
            reply: reply.clone(),
            number,
            response: handler.handle(caller, CallRequest { name: name.to_owned(), headers, body }),
        };
        room.send(parts.into_iter().map(begin).collect());
        Ok(())
    }
}

/// False with `allow_responses`, which permits one message for each request. It shows by the denied echo at the start.
pub(in crate::calls) fn may_answer_often(link: &Link) -> bool {
    !link.has_denied(wire::is_reply)
}

async fn answer_all(
    client: Client,
    backlog: Backlog,
    gathering: Arc<Gathering>,
    mut begun: mpsc::Receiver<Vec<Begun>>,
) {
    let mut running = FuturesUnordered::new();
    let mut is_open = true;
    let waker = Waker::from(gathering.clone());
    while is_open || !running.is_empty() {
        tokio::select! {
            biased;
            calls = begun.recv(), if is_open => {
                is_open = calls.is_some();
                running.extend(calls.into_iter().flatten().map(|call| call.answer(&client)));
            }
            () = gathering.departure.due() => {}
        }
        for (reply, parts) in take_ready(&mut running, &waker) {
            backlog.note_answer();
            for (_, message) in format::pack(&parts, client.max_payload()) {
                // If it cannot be sent, the calls time out.
                let _ = client.publish(reply.clone(), message).await;
            }
        }
    }
}

/// The answers that are ready, with one reply subject for each connection that has called.
fn take_ready(
    running: &mut FuturesUnordered<impl Future<Output = (Subject, EncodedPart)>>,
    waker: &Waker,
) -> Vec<(Subject, Vec<EncodedPart>)> {
    fn inbox(reply: &str) -> Option<&str> {
        Some(reply.rsplit_once('.')?.0)
    }
    let mut context = Context::from_waker(waker);
    let mut by_inbox = Vec::<(Subject, Vec<_>)>::new();
    while let Poll::Ready(Some((reply, part))) =
        pin!(unconstrained(running.next())).poll(&mut context)
    {
        match by_inbox.iter_mut().find(|(other, _)| inbox(other) == inbox(&reply)) {
            Some((_, parts)) => parts.push(part),
            None => by_inbox.push((reply, vec![part])),
        }
    }
    by_inbox
}

impl Begun {
    async fn answer(self, client: &Client) -> (Subject, EncodedPart) {
        let Self { reply, number, response } = self;
        let encode = |response: CallResponse| {
            EncodedPart::new(number, response.status, &response.headers, &response.body)
        };
        let part = encode(response.await.unwrap_or_else(wire::stopped));
        match wire::check_size("answer", part.message_bytes(), client) {
            Ok(()) => (reply, part),
            Err(why) => (reply, encode(wire::in_doubt(FaultCode::AnswerTooLarge, why))),
        }
    }
}

impl Wake for Gathering {
    fn wake(self: Arc<Self>) {
        self.departure.announce(self.host.as_deref());
    }
}
