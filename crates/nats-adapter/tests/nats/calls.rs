//! Calls between applications, on a server with the users and permissions of the manual.

mod batches;
mod nodes;

use std::process::Command;
use std::sync::Arc;
use std::time::Duration;

use async_nats::{Client, ConnectOptions};
use bytes::Bytes;
use catga_calls::{
    CallError, CallHandler, CallRequest, CallResponse, CallTransport, Serving, conformance,
};
use catga_host::{BoxFuture, Host, TokioHost};
use catga_nats_adapter::{NatsCalls, NatsOptions};
use catga_servers::Nats;
use futures_util::StreamExt;
use parking_lot::Mutex;
use serde_json::Value;

use crate::fixture::wait_until;
use crate::reloads::reload;

const MANUAL: &str = include_str!("../../../../docs/operate/nats.md");

/// Starts a server without JetStream.
fn server(settings: &str) -> Nats {
    let block = MANUAL.split("```").find_map(|it| it.strip_prefix("text\nauthorization"));
    let users = block.expect("the manual has the users");
    let passwords = "ORDERS_PASSWORD: secret\nPAYMENTS_PASSWORD: secret";
    Nats::start(&format!("jetstream: false\n{settings}\n{passwords}\nauthorization{users}"))
        .expect("NATS")
}

/// Lets `orders` call only through the queue group.
async fn deny_pings(server: &mut Nats) {
    reload(server, r#", "catga-reply.*.orders.>""#, "").await;
}

fn transport(server: &Nats, user: &str, application: &str) -> NatsCalls {
    NatsCalls::new(NatsOptions::new(server.url()).user(user, "secret"), application)
}

async fn client(server: &Nats, user: &str) -> Client {
    let options = ConnectOptions::with_user_and_password(user.into(), "secret".into());
    let options = options.custom_inbox_prefix(format!("catga-reply.{user}.payments"));
    options.connect(server.url()).await.expect("the server runs")
}

/// Keeps the caller and the name of each request. A name that ends with a number asks for a response of that size, `slow`
/// for a late one, and `hang` for none.
#[derive(Default)]
struct Recorder(Mutex<Vec<String>>);

impl CallHandler for Recorder {
    fn handle(
        &self,
        caller: &str,
        request: CallRequest,
    ) -> BoxFuture<'static, Option<CallResponse>> {
        self.0.lock().push(format!("{caller}: {}", request.name));
        if request.name == "hang" {
            return Box::pin(std::future::pending());
        }
        let bytes = request.name.rsplit('.').next().and_then(|it| it.parse().ok()).unwrap_or(0);
        Box::pin(async move {
            if request.name.starts_with("slow") {
                tokio::time::sleep(Duration::from_millis(700)).await;
            }
            Some(CallResponse {
                status: 200,
                body: vec![7; bytes].into(),
                ..CallResponse::default()
            })
        })
    }

    /// Answers a claim that is the last request of this handler.
    fn answer_claim(&self, claim: &[u8]) -> Option<Bytes> {
        (self.0.lock().last()?.as_bytes() == claim).then(|| "mine".into())
    }
}

async fn serve(calls: &NatsCalls) -> (Arc<Recorder>, Serving) {
    let recorder = Arc::<Recorder>::default();
    (recorder.clone(), calls.serve(recorder).await.expect("it serves"))
}

fn host() -> Arc<dyn Host> {
    Arc::new(TokioHost::current())
}

fn call(from: &NatsCalls, name: &str) -> BoxFuture<'static, Result<CallResponse, CallError>> {
    from.call(&host(), "payments", CallRequest { name: name.to_owned(), ..CallRequest::default() })
}

#[tokio::test]
async fn calls_conform() {
    let server = server("");
    conformance::run(host(), |name| transport(&server, name, name)).await;
}

#[tokio::test]
async fn a_claim_reaches_each_node_and_its_denial_is_no_problem() {
    let mut server = server("");
    let [own, one, other] = ["payments"; 3].map(|name| transport(&server, name, name));
    assert_eq!(own.claim_name("a".into()).await, Ok(None));
    let served = [serve(&one).await, serve(&other).await];
    for ((recorder, _), claim) in served.iter().zip(["a", "b"]) {
        recorder.0.lock().push(claim.to_owned());
        assert_eq!(wait_until(async || own.claim_name(claim.into()).await.ok()?).await, "mine");
    }
    reload(&mut server, r#", "catga-reply.*.payments.>"]"#, "], allow_responses: true").await;
    assert_eq!((own.claim_name("a".into()).await, own.problem()), (Ok(None), None));
}

#[tokio::test]
async fn a_call_in_the_name_of_another_application_is_denied_and_reported() {
    let mut server = server("");
    let (recorder, _serving) = serve(&transport(&server, "payments", "payments")).await;
    let forger = client(&server, "payments").await;
    let forged = "catga-call.payments.orders.forged";
    forger.publish_with_reply(forged, "catga-reply.orders.a", Bytes::new()).await.expect("sent");
    forger.request("catga-call.payments.payments.own", Bytes::new()).await.expect("a response");
    assert_eq!(*recorder.0.lock(), ["payments: own"]);

    let (right, wrong) = ("catga-call.*.orders.>", "catga-call.inventory.orders.>");
    reload(&mut server, right, wrong).await;
    let orders = transport(&server, "orders", "orders");
    let problem = tokio::select! {
        ended = call(&orders, "denied") => panic!("{ended:?}"),
        problem = wait_until(async || orders.problem()) => problem,
    };
    assert!(problem.contains(r#"Publish to "catga-call.payments.orders.denied""#), "{problem}");
    reload(&mut server, wrong, right).await;
    call(&orders, "denied").await.expect("it is allowed now");
    assert_eq!(orders.problem(), None);
}

#[tokio::test]
async fn a_call_with_a_foreign_reply_subject_is_not_run() {
    let server = server("");
    let (recorder, _serving) = serve(&transport(&server, "payments", "payments")).await;
    let orders = client(&server, "orders").await;
    for reply in ["catga.payments.pointer", "catga-reply.payments.a", "catga-reply.orders2.a"] {
        let subject = "catga-call.payments.orders.forged";
        orders.publish_with_reply(subject, reply, Bytes::new()).await.expect("sent");
    }
    orders.request("catga-call.payments.orders.own", Bytes::new()).await.expect("a response");
    assert_eq!(*recorder.0.lock(), ["orders: own"]);
}

#[tokio::test]
async fn a_request_to_itself_gives_an_application_no_further_subject() {
    let server = server("");
    let (recorder, _serving) = serve(&transport(&server, "orders", "orders")).await;
    let forger = client(&server, "payments").await;
    let mut own = forger.subscribe("catga-call.payments.>").await.expect("subscribed");
    let (subject, forged) = ("catga-call.payments.payments.own", "catga-call.orders.orders.forged");
    forger.publish_with_reply(subject, forged, Bytes::new()).await.expect("sent");
    own.next().await.expect("its own request");
    forger
        .publish_with_reply(forged, "catga-reply.orders.orders.a", Bytes::new())
        .await
        .expect("sent");
    let own = async_nats::Request::new().inbox("catga-reply.payments.orders.a".to_owned());
    forger.send_request("catga-call.orders.payments.own", own).await.expect("a response");
    assert_eq!(*recorder.0.lock(), ["payments: own"]);
}

#[tokio::test]
async fn a_callee_cannot_answer_a_request_to_another_one() {
    let server = server("");
    let orders = transport(&server, "orders", "orders");
    let (recorder, _serving) = serve(&orders).await;
    let forger = client(&server, "payments").await;
    let mut requests = forger.subscribe("catga-call.payments.>").await.expect("subscribed");
    forger.publish("catga-call.payments.payments.ready", Bytes::new()).await.expect("sent");
    requests.next().await.expect("the server has the subscription");
    let _first = tokio::spawn(call(&orders, "first"));
    let reply = requests.next().await.and_then(|it| it.reply).expect("a request");
    let slow = CallRequest { name: "slow".to_owned(), ..CallRequest::default() };
    let second = tokio::spawn(orders.call(&host(), "orders", slow));
    wait_until(async || (!recorder.0.lock().is_empty()).then_some(())).await;
    let (inbox, number) = reply.rsplit_once('.').expect("a number");
    let next = format!("{inbox}.{}", number.parse::<u64>().expect("a number") + 1);
    for subject in [next.replace(".payments.", ".orders."), next] {
        forger.publish(subject, "forged".into()).await.expect("sent");
    }
    assert_eq!(second.await.expect("it ends").expect("its own response").status, 200);
}

#[tokio::test]
async fn a_response_outlasts_a_reload_and_the_end_of_its_callee() {
    let mut server = server("");
    let payments = transport(&server, "payments", "payments");
    let (recorder, serving) = serve(&payments).await;
    let slow = tokio::spawn(call(&transport(&server, "orders", "orders"), "slow"));
    wait_until(async || (!recorder.0.lock().is_empty()).then_some(())).await;
    reload(&mut server, "jetstream: false", "jetstream:  false").await;
    drop(serving);
    payments.flush().await;
    drop(payments);
    let response = tokio::time::timeout(Duration::from_secs(30), slow).await.expect("it is sent");
    assert_eq!(response.expect("it ends").expect("a response").status, 200);
}

#[tokio::test]
async fn a_callee_that_may_only_respond_serves_calls() {
    let mut server = server("");
    reload(&mut server, r#", "catga-reply.*.payments.>"]"#, "], allow_responses: true").await;
    let _serving = serve(&transport(&server, "payments", "payments")).await;
    call(&transport(&server, "orders", "orders"), "charge").await.expect("a response");
}

#[tokio::test]
async fn a_remote_server_that_asks_for_no_login_is_a_problem() {
    for (server, is_open) in
        [(Nats::start("jetstream: false").expect("NATS"), true), (server(""), false)]
    {
        // It reaches this machine, and is no loopback address.
        let options = NatsOptions::new(format!("0.0.0.0:{}", server.port()));
        let payments = NatsCalls::new(options.user("payments", "secret"), "payments");
        let _serving = serve(&payments).await;
        assert_eq!(payments.problem().is_some_and(|it| it.contains("no login")), is_open);
        assert_eq!(payments.trust_network().problem(), None);
    }
}

#[tokio::test]
async fn a_caller_that_may_not_get_responses_sends_nothing() {
    let mut server = server("");
    reload(&mut server, r#", "catga-reply.orders.>""#, "").await;
    let (recorder, _serving) = serve(&transport(&server, "payments", "payments")).await;
    let orders = transport(&server, "orders", "orders");
    assert!(orders.serve(Arc::<Recorder>::default()).await.is_err());
    assert!(matches!(call(&orders, "charge").await, Err(CallError::NotSent(_))));
    assert_eq!(*recorder.0.lock(), [""; 0]);
}

#[tokio::test]
async fn answers_that_cannot_leave_are_a_problem() {
    let mut server = server("");
    let payments = transport(&server, "payments", "payments");
    let (recorder, _serving) = serve(&payments).await;
    let orders = transport(&server, "orders", "orders");
    let _calls: Vec<_> = (0..40).map(|_| tokio::spawn(call(&orders, "slow"))).collect();
    wait_until(async || (recorder.0.lock().len() == 40).then_some(())).await;
    let mut signal = |name| {
        let kill = format!("kill -{name} {}", server.pid().expect("it runs"));
        assert!(Command::new("sh").args(["-c", &kill]).status().expect("a shell").success());
    };
    signal("STOP");
    let problem = wait_until(async || payments.problem()).await;
    signal("CONT");
    assert!(problem.contains("calls are refused"), "{problem}");
    wait_until(async || call(&orders, "1").await.ok().filter(|it| it.status == 200)).await;
}

#[tokio::test]
async fn an_application_cannot_serve_for_another_one() {
    let mut server = server("");
    let own_inbox = r#""catga-reply.orders.>""#;
    reload(&mut server, own_inbox, r#""catga-reply.>""#).await;
    let forger = transport(&server, "orders", "payments");
    let error = forger.serve(Arc::<Recorder>::default()).await.err().expect("it is denied");
    assert!(error.contains(r#"Subscription to "catga-call.payments.*.>""#), "{error}");
    assert_eq!(forger.problem(), Some(error));
}

#[tokio::test]
async fn an_application_that_only_answers_needs_no_permission_to_call() {
    let mut server = server("");
    reload(&mut server, r#""catga-call.*.payments.>", "#, "").await;
    let payments = transport(&server, "payments", "payments");
    let _serving = serve(&payments).await;
    call(&transport(&server, "orders", "orders"), "charge").await.expect("a response");
    assert_eq!(payments.problem(), None);
}

#[tokio::test]
async fn calls_outlast_a_server_that_is_down_at_first_and_later() {
    let mut server = server("");
    let [orders, payments] = ["orders", "payments"].map(|name| transport(&server, name, name));
    server.kill().expect("killed");
    assert!(matches!(call(&orders, "early").await, Err(CallError::NotSent(_))));
    assert!(orders.problem().is_some_and(|it| it.contains("cannot reach NATS")));
    assert!(payments.serve(Arc::<Recorder>::default()).await.is_err());

    server.restart().expect("it starts");
    let recorder = Arc::<Recorder>::default();
    let _serving = wait_until(async || payments.serve(recorder.clone()).await.ok()).await;
    wait_until(async || call(&orders, "first").await.ok()).await;
    let hanging = tokio::spawn(call(&orders, "hang"));
    wait_until(async || (recorder.0.lock().len() == 2).then_some(())).await;
    server.kill().expect("killed");
    assert!(matches!(hanging.await, Ok(Err(CallError::Unknown(_)))));
    wait_until(async || orders.problem().and(payments.problem())).await;
    assert!(matches!(call(&orders, "between").await, Err(CallError::NotSent(_))));

    server.restart().expect("it starts");
    wait_until(async || call(&orders, "last").await.ok()).await;
    assert_eq!(*recorder.0.lock(), ["orders: first", "orders: hang", "orders: last"]);
    assert_eq!((orders.problem(), payments.problem()), (None, None));
}

#[tokio::test]
async fn clones_share_one_connection() {
    let server = server("");
    let listener = client(&server, "payments").await;
    let mut requests = listener.subscribe("catga-call.payments.>").await.expect("subscribed");
    listener.publish("catga-call.payments.payments.ready", Bytes::new()).await.expect("sent");
    requests.next().await.expect("the server has the subscription");
    let orders = transport(&server, "orders", "orders");
    let _calls = [orders.clone(), orders].map(|it| tokio::spawn(call(&it, "charge")));
    let mut inboxes = Vec::new();
    for _ in 0..2 {
        let reply = requests.next().await.and_then(|it| it.reply).expect("a request");
        inboxes.push(reply.rsplit_once('.').expect("a number").0.to_owned());
    }
    assert_eq!(inboxes[0], inboxes[1]);
}

#[tokio::test]
async fn max_payload_counts_the_headers_both_ways() {
    let server = server("max_payload: 1000");
    let (recorder, _serving) = serve(&transport(&server, "payments", "payments")).await;
    let orders = transport(&server, "orders", "orders");
    let send = |bytes: usize| {
        let (headers, body) = ([("A", "b")].into_iter().collect(), vec![7; bytes].into());
        orders.call(&host(), "payments", CallRequest { name: "large".into(), headers, body })
    };
    let room = 1000 - "NATS/1.0\r\nA: b\r\n\r\n".len();
    assert!(matches!(send(room + 1).await, Err(CallError::TooLarge(why)) if why.contains("1001")));
    send(room).await.expect("it fits");
    assert_eq!(recorder.0.lock().len(), 1);

    let room = 1000 - "NATS/1.0\r\nCatga-Status: 200\r\n\r\n".len();
    assert_eq!(call(&orders, &room.to_string()).await.expect("it fits").body.len(), room);
    let response = call(&orders, &(room + 1).to_string()).await.expect("a problem");
    let problem: Value = serde_json::from_slice(&response.body).expect("JSON");
    assert_eq!(response.status, 500);
    assert_eq!(problem["type"], "urn:catga:fault:answer-too-large");
    assert_eq!(problem["outcome"], "unknown");
}
