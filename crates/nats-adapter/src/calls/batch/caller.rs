//! Sends the calls for one subject in batches, and gives each call its answer.

use std::collections::HashMap;
use std::collections::hash_map::Entry;
use std::hash::BuildHasher;
use std::mem::take;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};

use async_nats::{Message, StatusCode, Subject, Subscriber};
use catga_calls::{CallRequest, CallResponse, header};
use catga_host::Host;
use futures_util::StreamExt;
use parking_lot::Mutex;
use tokio::sync::{oneshot, watch};

use super::departure::Departure;
use super::format::{self, EncodedPart, Part};
use crate::NatsConnection;
use crate::connection::link::Link;

/// The most calls of a connection that wait in batches. Further ones are sent alone.
const WAITING_MAX: usize = 8192;

/// A request is sent alone unless so many of its size fit into a batch.
const SHARERS_MIN: usize = 4;

/// What has become of a call.
pub(in crate::calls) enum Batched {
    Answered(CallResponse),
    /// No handler has run it, so it can be sent alone.
    Declined,
    /// A handler may have run it.
    Lost(&'static str),
}

/// The batches of one connection.
#[derive(Default)]
pub(in crate::calls) struct Batcher {
    last_number: AtomicU64,
    calls: Mutex<Calls>,
    departure: Arc<Departure>,
}

#[derive(Default)]
struct Calls {
    /// Answers arrive below it, with the callee in place of its `*`. None until the first offer.
    inbox: Option<String>,
    /// The subjects for which a callee has offered to take batches.
    routes: HashMap<String, Arc<Route>>,
    unsent: Vec<EncodedPart>,
    /// How often batches have left, and how often a call has chosen a node.
    departures: u64,
    turns: u64,
    waiting: HashMap<u64, Waiting>,
}

struct Route {
    subject: Subject,
    /// The permissions of the server let only the callee publish below it.
    inbox: String,
}

struct Waiting {
    route: Arc<Route>,
    /// The subject of the route, or that of one node.
    target: Subject,
    /// The last token of the reply subject of its batch, once that is sent.
    batch: Option<u64>,
    sender: oneshot::Sender<Batched>,
}

/// Frees the entry of a call when it is dropped. The call is then not sent, unless it has left already.
struct Registration<'a>(&'a Batcher, u64);

impl Batcher {
    /// Sends further calls on `subject` in batches, if the `response` to a single one offers that.
    pub(in crate::calls) fn note_offer(
        self: &Arc<Self>,
        connection: &NatsConnection,
        (callee, subject): (&str, String),
        response: &CallResponse,
    ) {
        if !format::has_offer(response) {
            return;
        }
        let mut calls = self.calls.lock();
        if calls.inbox.is_none() {
            calls.inbox = self.start(connection);
        }
        let Some(inbox) = calls.inbox.as_ref().map(|inbox| inbox.replace('*', callee)) else {
            return;
        };
        let route = |subject: &String| Arc::new(Route { subject: subject.as_str().into(), inbox });
        calls.routes.entry(subject).or_insert_with_key(route);
    }

    /// A random number by which a call on `subject` chooses its node. The calls of one batch get the same.
    pub(in crate::calls) fn turn(&self, subject: &str) -> u64 {
        let mut calls = self.calls.lock();
        calls.turns += 1;
        let turn = if calls.routes.contains_key(subject) { calls.departures } else { calls.turns };
        calls.routes.hasher().hash_one((subject, turn))
    }

    /// Sends `request` of `subject` in the next batch for `target`, and waits for its answer.
    pub(in crate::calls) async fn call(
        &self,
        host: &dyn Host,
        (subject, target, request): (&str, &str, &CallRequest),
        max_payload: usize,
    ) -> Batched {
        let bytes_max = format::shared_bytes(max_payload) / SHARERS_MIN;
        if request.body.len() > bytes_max {
            return Batched::Declined;
        }
        let Some(route) = self.calls.lock().routes.get(subject).cloned() else {
            return Batched::Declined;
        };
        let number = self.last_number.fetch_add(1, Ordering::Relaxed) + 1;
        let part = EncodedPart::new(number, 0, &request.headers, &request.body);
        let (sender, receiver) = oneshot::channel();
        {
            let mut calls = self.calls.lock();
            if part.message_bytes() > bytes_max || calls.waiting.len() >= WAITING_MAX {
                return Batched::Declined;
            }
            let target = target.into();
            calls.waiting.insert(number, Waiting { route, target, batch: None, sender });
            calls.unsent.push(part);
        }
        let _registration = Registration(self, number);
        self.departure.announce(Some(host));
        let batched = receiver.await.unwrap_or(Batched::Lost("the batch was dropped"));
        // A release of the callee has changed its handler.
        if matches!(&batched, Batched::Answered(response) if response.headers.get(header::EXTERNAL).is_some())
        {
            self.calls.lock().routes.remove(subject);
        }
        batched
    }

    /// Starts the tasks, which end with the connection. Returns the inbox; none during an outage.
    fn start(self: &Arc<Self>, connection: &NatsConnection) -> Option<String> {
        let link = connection.link();
        let inbox = connection.client().new_inbox();
        let answers = link.subscribe(format!("{inbox}.*")).ok()?;
        connection.thread().spawn(self.clone().send_all(link.clone()));
        connection.thread().spawn(self.clone().receive_all(answers, link.losses()));
        Some(inbox)
    }

    async fn send_all(self: Arc<Self>, link: Link) {
        loop {
            self.departure.due().await;
            let unsent = self.calls.lock().take_unsent();
            for (route, target, parts) in unsent {
                self.send(&link, &route, &target, &parts);
            }
        }
    }

    fn send(&self, link: &Link, route: &Route, target: &Subject, parts: &[EncodedPart]) {
        let client = link.client();
        for (parts, message) in format::pack(parts, client.max_payload()) {
            let batch = parts[0].number;
            let subject = target.clone();
            let reply = format!("{}.{batch}", route.inbox);
            let headers = format::request_headers();
            let publish = client.publish_with_reply_and_headers(subject, reply, headers, message);
            // No answer can come first: this thread writes the message, and reads the answers.
            let is_sent = link.enqueue(publish).is_ok();
            let mut calls = self.calls.lock();
            for part in parts {
                match calls.waiting.entry(part.number) {
                    Entry::Occupied(mut entry) if is_sent => entry.get_mut().batch = Some(batch),
                    Entry::Occupied(entry) => entry.remove().end(Batched::Declined),
                    Entry::Vacant(_) => {}
                }
            }
        }
    }

    async fn receive_all(
        self: Arc<Self>,
        mut answers: Subscriber,
        mut losses: watch::Receiver<()>,
    ) {
        loop {
            tokio::select! {
                biased;
                Some(message) = answers.next() => self.receive(&message),
                Ok(()) = losses.changed() => {
                    let lost = || Batched::Lost("the connection was lost");
                    self.calls.lock().end_all(|call| call.batch.is_some(), lost);
                }
                else => return,
            }
        }
    }

    /// Answers may come on the reply subject of any batch for their callee. Anything else is about that one batch.
    fn receive(&self, message: &Message) {
        let Some((inbox, batch)) = message.subject.rsplit_once('.') else { return };
        let Ok(batch) = batch.parse() else { return };
        let is_in_batch = |call: &Waiting| call.batch == Some(batch) && call.route.inbox == inbox;
        if is_refusal(message) {
            let mut calls = self.calls.lock();
            let route = calls
                .waiting
                .values()
                .find(|call| is_in_batch(call))
                .map(|call| call.route.clone());
            route.iter().for_each(|route| drop(calls.routes.remove(route.subject.as_str())));
            return calls.end_all(is_in_batch, || Batched::Declined);
        }
        let Some(answers) = format::unpack(&message.payload) else {
            let lost = || Batched::Lost("the answer to a batch is malformed");
            return self.calls.lock().end_all(is_in_batch, lost);
        };
        for Part { number, status, headers, body } in answers {
            let waiting = self.calls.lock().take_answered(number, inbox);
            if let Some(waiting) = waiting {
                waiting.end(Batched::Answered(CallResponse { status, headers, body }));
            }
        }
    }
}

/// True if no node serves the subject, or if the node has answered the batch as one request.
fn is_refusal(message: &Message) -> bool {
    message.status == Some(StatusCode::NO_RESPONDERS)
        || message.headers.as_ref().is_some_and(|headers| headers.get(header::STATUS).is_some())
}

impl Calls {
    /// The calls that still wait, by target.
    fn take_unsent(&mut self) -> Vec<(Arc<Route>, Subject, Vec<EncodedPart>)> {
        self.departures += 1;
        let mut by_target: Vec<(_, Subject, Vec<_>)> = Vec::new();
        for part in take(&mut self.unsent) {
            let Some(call) = self.waiting.get(&part.number) else { continue };
            match by_target.iter_mut().find(|(_, target, _)| *target == call.target) {
                Some((_, _, parts)) => parts.push(part),
                None => by_target.push((call.route.clone(), call.target.clone(), vec![part])),
            }
        }
        by_target
    }

    /// The call with this number, if it was sent to the callee of `inbox`.
    fn take_answered(&mut self, number: u64, inbox: &str) -> Option<Waiting> {
        let is_of_inbox = |call: &Waiting| call.batch.is_some() && call.route.inbox == inbox;
        match self.waiting.entry(number) {
            Entry::Occupied(entry) if is_of_inbox(entry.get()) => Some(entry.remove()),
            _ => None,
        }
    }

    fn end_all(&mut self, is_meant: impl Fn(&Waiting) -> bool, how: impl Fn() -> Batched) {
        self.waiting.extract_if(|_, call| is_meant(call)).for_each(|(_, call)| call.end(how()));
    }
}

impl Waiting {
    fn end(self, batched: Batched) {
        // The caller may have given up.
        let _ = self.sender.send(batched);
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        self.0.calls.lock().waiting.remove(&self.1);
    }
}
