//! Calls that share messages. `tests/golden/call-batches` has three requests, and their answers in two messages.

use std::collections::BTreeSet;
use std::sync::Arc;

use async_nats::{Client, HeaderMap, Message, Subscriber};
use bytes::Bytes;
use catga_calls::{
    CallError, CallHandler, CallRequest, CallResponse, CallTransport, Serving, header,
};
use catga_host::{BoxFuture, Host};
use catga_nats_adapter::NatsCalls;
use catga_servers::Nats;
use futures_util::StreamExt;
use futures_util::future::join_all;
use parking_lot::Mutex;
use tokio::sync::watch;
use tokio::task::JoinHandle;

use super::{client, deny_pings, host, server, transport};
use crate::fixture::wait_until;
use crate::reloads::reload;

const REQUESTS: &[u8] = include_bytes!("../../../../../tests/golden/call-batches/requests");
const FIRST_ANSWERS: &[u8] =
    include_bytes!("../../../../../tests/golden/call-batches/first-answers");
const LATER_ANSWER: &[u8] = include_bytes!("../../../../../tests/golden/call-batches/later-answer");

const SUBJECT: &str = "catga-call.payments.orders.charge";
const MEDIA: &str = "application/vnd.catga.batch";

type Called = Result<CallResponse, CallError>;

/// Responds with the headers and the body of the request. One without a body waits for the gate, and one whose body is
/// a number gets so many bytes.
struct Echo {
    host: Arc<dyn Host>,
    keys: Mutex<Vec<String>>,
    gate: watch::Sender<bool>,
}

impl Echo {
    async fn serve(calls: &NatsCalls) -> (Arc<Self>, Serving) {
        let echo = Arc::new(Self {
            host: host(),
            keys: Mutex::default(),
            gate: watch::Sender::new(false),
        });
        (echo.clone(), calls.serve(echo).await.expect("it serves"))
    }

    async fn wait_for(&self, calls: usize) {
        wait_until(async || (self.keys.lock().len() == calls).then_some(())).await;
    }
}

impl CallHandler for Echo {
    fn handle(&self, caller: &str, call: CallRequest) -> BoxFuture<'static, Option<CallResponse>> {
        let (CallRequest { headers, body, .. }, mut gate) = (call, self.gate.subscribe());
        assert_eq!(caller, "orders");
        self.keys.lock().extend(headers.get(header::KEY).map(str::to_owned));
        Box::pin(async move {
            gate.wait_for(|is_open| *is_open || !body.is_empty()).await.ok()?;
            let bytes = String::from_utf8_lossy(&body).parse();
            let body = bytes.map_or(body, |bytes| vec![7; bytes].into());
            Some(CallResponse { status: 200, headers, body })
        })
    }

    fn host(&self) -> Option<Arc<dyn Host>> {
        Some(self.host.clone())
    }
}

/// A node of `payments` whose messages the test writes.
struct Scripted {
    client: Client,
    requests: Subscriber,
}

impl Scripted {
    async fn start(server: &Nats) -> Self {
        let client = Box::pin(client(server, "payments")).await;
        let mut requests = client.subscribe("catga-call.payments.>").await.expect("subscribed");
        client.publish("catga-call.payments.payments.ready", Bytes::new()).await.expect("sent");
        requests.next().await.expect("the server has the subscription");
        Self { client, requests }
    }

    async fn next(&mut self) -> Message {
        self.requests.next().await.expect("a request")
    }

    async fn respond(&self, request: Message, headers: &[(&'static str, &str)]) {
        let mut written = HeaderMap::new();
        headers.iter().for_each(|(name, value)| written.insert(*name, *value));
        let reply = request.reply.expect("a reply subject");
        self.client.publish_with_headers(reply, written, request.payload).await.expect("sent");
    }

    /// Offers batches to `orders`, and returns the three calls of the golden batch and a reply subject of theirs.
    async fn get_golden_batch(&mut self, orders: &NatsCalls) -> (Vec<JoinHandle<Called>>, String) {
        let first = tokio::spawn(charge(orders, 0, "first"));
        let request = self.next().await;
        self.respond(request, &[(header::STATUS, "200"), ("Catga-Batch", "1")]).await;
        first.await.expect("it ends").expect("a response");
        let calls = (1..).zip(golden_bodies()).map(|(key, body)| charge(orders, key, &body));
        let (calls, mut received) = (calls.map(tokio::spawn).collect(), vec![REQUESTS[0]]);
        // A busy machine may split the batch.
        loop {
            let batch = self.next().await;
            assert!(is_batch(&batch) && batch.subject.as_str() == SUBJECT);
            received.extend(batch.payload.strip_prefix(&REQUESTS[..1]).expect("its format"));
            if received.len() >= REQUESTS.len() {
                assert_eq!(received, REQUESTS);
                return (calls, batch.reply.expect("a reply subject").to_string());
            }
        }
    }
}

fn golden_bodies() -> [String; 3] {
    ["first".to_owned(), String::new(), "x".repeat(200)]
}

fn is_batch(message: &Message) -> bool {
    let media = message.headers.as_ref().and_then(|it| it.get(header::CONTENT_TYPE));
    media.is_some_and(|it| it.as_str() == MEDIA)
}

fn request(name: &str, key: usize, body: &str) -> CallRequest {
    let headers = [(header::KEY, format!("key-{key}"))].into_iter().collect();
    CallRequest { name: name.to_owned(), headers, body: body.to_owned().into() }
}

fn charge(orders: &NatsCalls, key: usize, body: &str) -> BoxFuture<'static, Called> {
    orders.call(&host(), "payments", request("charge", key, body))
}

/// Makes 64 calls at once, and checks that each gets its own answer.
async fn charge_many(orders: &NatsCalls) {
    let calls = (1..=64).map(|key| charge(orders, key, &format!("body-{key}")));
    for (key, called) in (1..).zip(join_all(calls).await) {
        let response = called.expect("a response");
        assert_eq!((response.status, response.body), (200, format!("body-{key}").into()));
    }
}

/// A caller to which `payments` has answered once.
async fn caller(server: &Nats) -> NatsCalls {
    let orders = transport(server, "orders", "orders");
    charge(&orders, 0, "first").await.expect("a response");
    orders
}

async fn messages_of(server: &Nats, calls: impl Future<Output = ()>) -> u64 {
    let before = server.messages().expect("a count");
    calls.await;
    server.messages().expect("a count") - before
}

#[tokio::test]
async fn concurrent_calls_share_messages_and_each_runs_once() {
    let server = server("");
    let (echo, _serving) = Echo::serve(&transport(&server, "payments", "payments")).await;
    let orders = caller(&server).await;
    let messages = messages_of(&server, charge_many(&orders)).await;
    assert!(messages < 32, "{messages} messages");
    assert_eq!(*echo.keys.lock(), (0..=64).map(|key| format!("key-{key}")).collect::<Vec<_>>());
}

#[tokio::test]
async fn slow_calls_delay_no_others_and_share_their_answers_also_after_the_end_of_the_callee() {
    let server = server("");
    let payments = transport(&server, "payments", "payments");
    let (echo, serving) = Echo::serve(&payments).await;
    let (orders, mut slow) = (caller(&server).await, Vec::new());
    for key in 1..=40 {
        slow.push(tokio::spawn(charge(&orders, key, "")));
        let quick = tokio::spawn(charge(&orders, 0, "quick")).await.expect("it ends");
        assert_eq!(quick.expect("a response").body, "quick");
    }
    echo.wait_for(81).await;
    drop(serving);
    let messages = messages_of(&server, async {
        echo.gate.send_replace(true);
        payments.flush().await;
    });
    let messages = messages.await;
    assert!(messages < 10, "{messages} messages");
    drop(payments);
    for (key, call) in (1..).zip(slow) {
        let response = call.await.expect("it ends").expect("a response");
        assert_eq!(response.headers.get(header::KEY), Some(&*format!("key-{key}")));
    }
}

#[tokio::test]
async fn a_callee_answers_the_golden_batch_and_runs_nothing_of_a_malformed_one() {
    let server = server("");
    let (echo, _serving) = Echo::serve(&transport(&server, "payments", "payments")).await;
    let (orders, reply) = (client(&server, "orders").await, "catga-reply.orders.payments.a.1");
    let mut answers = orders.subscribe(reply).await.expect("subscribed");
    let mut headers = HeaderMap::new();
    headers.insert(header::CONTENT_TYPE, MEDIA);
    for batch in [&REQUESTS[..REQUESTS.len() - 1], REQUESTS] {
        let sent =
            orders.publish_with_reply_and_headers(SUBJECT, reply, headers.clone(), batch.into());
        sent.await.expect("sent");
    }
    let refusal = answers.next().await.and_then(|it| it.headers).expect("a response");
    assert_eq!(refusal.get(header::STATUS).map(|it| it.as_str()), Some("400"));
    assert_eq!(answers.next().await.expect("answers").payload, FIRST_ANSWERS);
    echo.gate.send_replace(true);
    assert_eq!(answers.next().await.expect("an answer").payload, LATER_ANSWER);
    assert_eq!(*echo.keys.lock(), ["key-1", "key-2", "key-3"]);
}

#[tokio::test]
async fn doubled_and_foreign_answers_are_ignored_and_a_missing_one_ends_in_doubt() {
    let mut server = server("");
    let (mut callee, orders) =
        (Scripted::start(&server).await, transport(&server, "orders", "orders"));
    let (calls, reply) = callee.get_golden_batch(&orders).await;
    // The user `orders` may answer for the application `orders`. Its request shows that the server has that answer.
    let other = client(&server, "orders").await;
    other
        .publish(reply.replace(".payments.", ".orders."), LATER_ANSWER.into())
        .await
        .expect("sent");
    other.publish(SUBJECT, Bytes::new()).await.expect("sent");
    callee.next().await;
    for _ in 0..2 {
        callee.client.publish(reply.clone(), FIRST_ANSWERS.into()).await.expect("sent");
    }
    let ([first, second, third], bodies) = (calls.try_into().expect("three"), golden_bodies());
    for (call, body) in [(first, &bodies[0]), (third, &bodies[2])] {
        let response = call.await.expect("it ends").expect("a response");
        assert_eq!((response.status, &*response.body), (200, body.as_bytes()));
    }
    server.kill().expect("killed");
    assert!(matches!(second.await, Ok(Err(CallError::Unknown(_)))));
}

#[tokio::test]
async fn a_malformed_answer_leaves_its_batch_in_doubt() {
    let server = server("");
    let (mut callee, orders) =
        (Scripted::start(&server).await, transport(&server, "orders", "orders"));
    let (mut calls, reply) = callee.get_golden_batch(&orders).await;
    callee.client.publish(reply, FIRST_ANSWERS[1..].into()).await.expect("sent");
    assert!(matches!(calls.pop().expect("three").await, Ok(Err(CallError::Unknown(_)))));
}

#[tokio::test]
async fn if_the_callee_refuses_batches_each_call_is_sent_alone_and_runs_once() {
    let mut server = server("");
    deny_pings(&mut server).await;
    let payments = transport(&server, "payments", "payments");
    let (_, serving) = Echo::serve(&payments).await;
    let orders = caller(&server).await;
    drop(serving);
    payments.flush().await;

    let (mut refusing, mut batches) = (Scripted::start(&server).await, [0; 2]);
    for batches in &mut batches {
        let serve = async {
            let mut bodies = BTreeSet::new();
            while bodies.len() < 64 {
                let request = refusing.next().await;
                let status = if is_batch(&request) { "400" } else { "200" };
                *batches += usize::from(is_batch(&request));
                assert!(is_batch(&request) || bodies.insert(request.payload.to_vec()));
                refusing.respond(request, &[(header::STATUS, status)]).await;
            }
        };
        tokio::join!(serve, charge_many(&orders));
    }
    assert!(batches[0] > 0 && batches[1] == 0, "{batches:?}");
}

#[tokio::test]
async fn the_calls_of_a_batch_without_a_callee_are_not_sent() {
    let server = server("");
    let payments = transport(&server, "payments", "payments");
    let (_, serving) = Echo::serve(&payments).await;
    let orders = caller(&server).await;
    drop(serving);
    payments.flush().await;
    let called = join_all((1..=8).map(|key| charge(&orders, key, "late"))).await;
    assert!(called.iter().all(|it| matches!(it, Err(CallError::NotSent(_)))), "{called:?}");
}

#[tokio::test]
async fn a_callee_that_may_answer_each_request_only_once_gets_no_batch() {
    let mut server = server("");
    reload(&mut server, r#", "catga-reply.*.payments.>"]"#, "], allow_responses: true").await;
    let (echo, _serving) = Echo::serve(&transport(&server, "payments", "payments")).await;
    let orders = caller(&server).await;
    let slow = tokio::spawn(charge(&orders, 0, ""));
    assert!(messages_of(&server, charge_many(&orders)).await >= 128);
    echo.gate.send_replace(true);
    slow.await.expect("it ends").expect("a response");
}

#[tokio::test]
async fn the_permission_for_one_message_suffices_and_carries_no_other() {
    let mut server = server("");
    reload(&mut server, "catga-call.*.orders.>", "catga-call.payments.orders.refund").await;
    reload(&mut server, r#"orders.refund""#, &format!(r#"orders.refund", "{SUBJECT}""#)).await;
    deny_pings(&mut server).await;
    let (echo, _serving) = Echo::serve(&transport(&server, "payments", "payments")).await;
    let orders = caller(&server).await;
    let refund = |key| orders.call(&host(), "payments", request("refund", key, "refund"));
    refund(0).await.expect("a response");
    reload(&mut server, "orders.refund", "orders.other").await;
    tokio::select! {
        biased;
        ended = refund(99) => panic!("{ended:?}"),
        messages = messages_of(&server, charge_many(&orders)) => assert!(messages < 32),
    }
    assert!(wait_until(async || orders.problem()).await.contains("orders.refund"));
    assert!(!echo.keys.lock().contains(&"key-99".to_owned()));
}

#[tokio::test]
async fn the_calls_of_a_handler_without_a_tx_are_sent_alone() {
    let server = server("");
    let (_echo, _serving) = Echo::serve(&transport(&server, "payments", "payments")).await;
    let orders = caller(&server).await;
    let external = |key| {
        let mut request = request("charge", key, "external");
        request.headers.set(header::EXTERNAL, true);
        orders.call(&host(), "payments", request)
    };
    // The first answer ends the batches, and the second does not offer them again.
    for key in 0..2 {
        external(key).await.expect("a response");
    }
    let calls = async { drop(join_all((0..64).map(external)).await) };
    assert!(messages_of(&server, calls).await >= 128);
}

#[tokio::test]
async fn batches_keep_max_payload_and_lower_no_limit() {
    let server = server("max_payload: 1000");
    let (_echo, _serving) = Echo::serve(&transport(&server, "payments", "payments")).await;
    let orders = caller(&server).await;
    charge_many(&orders).await;
    let room = 1000 - "NATS/1.0\r\nCatga-Status: 200\r\nIdempotency-Key: key-1\r\n\r\n".len();
    let bodies = [room.to_string(), "1000".to_owned(), "x".repeat(room), "x".repeat(1000)];
    let called = join_all(bodies.iter().map(|body| charge(&orders, 1, body))).await;
    let [Ok(answer), Ok(problem), Ok(echoed), Err(CallError::TooLarge(_))] = &*called else {
        panic!("{called:?}");
    };
    assert_eq!([answer.body.len(), echoed.body.len()], [room; 2]);
    assert!(String::from_utf8_lossy(&problem.body).contains("answer-too-large"));
}
