//! Callees with several nodes, of which some are frozen or refuse proofs.

use std::net::SocketAddr;
use std::pin::pin;
use std::time::Duration;

use async_nats::HeaderMap;
use bytes::Bytes;
use catga_calls::{CallError, CallRequest, CallTransport, header};
use catga_nats_adapter::{NatsCalls, NatsOptions};
use catga_servers::NatsCluster;
use futures_util::StreamExt;
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::watch;
use tokio::time::timeout;

use super::{Recorder, call, client, deny_pings, serve, server, transport};
use crate::fixture::wait_until;
use crate::reloads::reload;

/// Shorter than the time after which a client or a server of NATS drops a silent connection by itself.
const TIMEOUT: Duration = Duration::from_secs(8);

/// Passes connections on to a server, except while it is frozen.
struct Relay {
    address: SocketAddr,
    is_frozen: watch::Sender<bool>,
    accepted: watch::Receiver<usize>,
}

impl Relay {
    async fn start(server: &str) -> Self {
        let listener = TcpListener::bind("127.0.0.1:0").await.expect("a port");
        let address = listener.local_addr().expect("an address");
        let (server, (is_frozen, state)) = (server.to_owned(), watch::channel(false));
        let (counter, accepted) = watch::channel(0);
        tokio::spawn(async move {
            while let Ok((mut client, _)) = listener.accept().await {
                counter.send_modify(|it| *it += 1);
                let Ok(mut server) = TcpStream::connect(&server).await else { continue };
                client.set_nodelay(true).and(server.set_nodelay(true)).expect("an option");
                let mut state = state.clone();
                tokio::spawn(async move {
                    let mut copy = pin!(tokio::io::copy_bidirectional(&mut client, &mut server));
                    while state.wait_for(|is_frozen| !is_frozen).await.is_ok() {
                        tokio::select! {
                            biased;
                            Ok(()) = state.changed() => {}
                            _ = &mut copy => return,
                        }
                    }
                });
            }
        });
        Self { address, is_frozen, accepted }
    }

    fn is_used(&self) -> bool {
        self.is_frozen.receiver_count() > 1
    }

    async fn wait_for_connections(&self, more: usize) {
        let before = *self.accepted.borrow();
        wait_until(async || (*self.accepted.borrow() >= before + more).then_some(())).await;
    }
}

async fn charge_often(orders: &NatsCalls) {
    for _ in 0..30 {
        let ended = timeout(TIMEOUT, call(orders, "payment.charge")).await.expect("it ends");
        assert_eq!(ended.expect("a response").status, 200);
    }
}

async fn wait_for_share(orders: &NatsCalls, node: &Recorder) {
    node.0.lock().clear();
    wait_until(async || {
        call(orders, "payment.charge").await.expect("a response");
        // A lost call may arrive late.
        (node.0.lock().len() > 1).then_some(())
    })
    .await;
}

#[tokio::test]
async fn a_frozen_node_loses_its_open_calls_and_its_share_until_it_answers_again() {
    let server = server("");
    let orders = transport(&server, "orders", "orders");
    let payments = transport(&server, "payments", "payments");
    let (leaving, serving) = serve(&payments).await;
    let slow = tokio::spawn(call(&orders, "hang"));
    wait_until(async || leaving.0.lock().pop()).await;
    charge_often(&orders).await;
    assert!(orders.reports_loss("payments"));

    let relay = Relay::start(&format!("127.0.0.1:{}", server.port())).await;
    let options = NatsOptions::new(relay.address.to_string()).user("payments", "secret");
    let (frozen, _serving) = serve(&NatsCalls::new(options, "payments")).await;
    let (other, _serving) = serve(&transport(&server, "payments", "payments")).await;
    wait_for_share(&orders, &frozen).await;
    wait_for_share(&orders, &other).await;
    drop(serving);
    // Its round trip lets the server learn that the node has left.
    payments.claim_name(Bytes::new()).await.expect("it is connected");

    charge_often(&orders).await;
    relay.is_frozen.send_replace(true);
    let lost = async {
        loop {
            if let Err(error) = call(&orders, "payment.charge").await {
                break error;
            }
        }
    };
    let lost = timeout(TIMEOUT, lost).await.expect("it ends");
    assert!(matches!(&lost, CallError::Unknown(why) if why.contains("silent")), "{lost}");
    charge_often(&orders).await;
    charge_often(&transport(&server, "orders", "orders")).await;

    relay.is_frozen.send_replace(false);
    wait_for_share(&orders, &frozen).await;
    assert!(!slow.is_finished(), "a node that shuts down is not silent");
}

#[tokio::test]
async fn a_caller_and_a_callee_leave_a_frozen_server_and_no_other() {
    let mut cluster = NatsCluster::start("").expect("NATS");
    let at = |index: usize, name| NatsCalls::new(cluster.servers[index].url(), name);
    let (callers, payments) = ([0, 1].map(|it| at(it, "orders")), at(0, "payments"));
    let idle = at(2, "idle");
    let ((node, _serving), _idle) = (serve(&payments).await, serve(&idle).await);
    let poll = CallRequest { name: "hang".to_owned(), ..Default::default() };
    let untouched = tokio::spawn(idle.call(&super::host(), "idle", poll));
    // A caller whose first ping precedes the servers' routes uses the queue group for a second, where no ping watches.
    let scout = at(1, "orders");
    wait_until(async || call(&scout, "first").await.ok()).await;
    let mut open = Vec::new();
    for orders in &callers {
        wait_until(async || call(orders, "first").await.ok()).await;
        open.push(tokio::spawn(call(orders, "hang")));
        wait_until(async || node.0.lock().pop().filter(|it| it.ends_with("hang"))).await;
    }
    cluster.servers[0].pause().expect("paused");
    for (orders, open) in callers.iter().zip(open) {
        assert!(matches!(timeout(TIMEOUT, open).await, Ok(Ok(Err(CallError::Unknown(_))))));
        wait_until(async || orders.problem().is_none().then_some(())).await;
        // A call may go to the callee's subscription at the frozen server, until the callee has moved too and a copy of
        // the caller's proof has reached it.
        let charge = || timeout(Duration::from_secs(2), call(orders, "payment.charge"));
        let probe = async || charge().await.ok()?.ok();
        wait_until(probe).await;
        charge_often(orders).await;
    }
    assert!(!untouched.is_finished());
}

#[tokio::test]
async fn a_client_looks_for_a_server_that_greets_also_after_all_were_down() {
    let mut server = server("");
    let address = format!("127.0.0.1:{}", server.port());
    let mut relays = [Relay::start(&address).await, Relay::start(&address).await];
    let options = NatsOptions::new(format!("{},{}", relays[0].address, relays[1].address));
    let payments = NatsCalls::new(options.user("payments", "secret"), "payments");
    let _serving = serve(&payments).await;
    server.kill().expect("killed");
    relays[0].wait_for_connections(4).await;
    server.restart().expect("restarted");
    wait_until(async || call(&payments, "first").await.ok()).await;
    relays.sort_by_key(Relay::is_used);
    relays[1].is_frozen.send_replace(true);
    // The first one only reads the greeting.
    relays[0].wait_for_connections(2).await;
}

#[tokio::test]
async fn a_direct_command_gets_its_answer_from_a_node_that_was_silent() {
    let server = server("");
    let orders = transport(&server, "orders", "orders");
    let relay = Relay::start(&format!("127.0.0.1:{}", server.port())).await;
    let options = NatsOptions::new(relay.address.to_string()).user("payments", "secret");
    let (node, _serving) = serve(&NatsCalls::new(options, "payments")).await;
    #[expect(clippy::async_yields_async, reason = "the call stays open")]
    let send = async |name: &str, headers: &[&'static str]| {
        let headers = headers.iter().map(|it| (*it, 1)).collect();
        let request = CallRequest { name: name.to_owned(), headers, body: Bytes::new() };
        let open = tokio::spawn(orders.call(&super::host(), "payments", request));
        wait_until(async || node.0.lock().pop()).await;
        open
    };
    let job = send("hang", &[header::KEY, header::JOB_SINCE]).await;
    let command = send("slow", &[header::KEY]).await;
    relay.is_frozen.send_replace(true);
    let _other = serve(&transport(&server, "payments", "payments")).await;
    assert!(matches!(timeout(TIMEOUT, job).await, Ok(Ok(Err(CallError::Unknown(_))))));
    relay.is_frozen.send_replace(false);
    assert!(matches!(timeout(TIMEOUT, command).await, Ok(Ok(Ok(_)))));
}

#[tokio::test]
async fn a_node_that_shuts_down_says_so_to_a_ping() {
    let server = server("");
    let payments = transport(&server, "payments", "payments");
    let (node, serving) = serve(&payments).await;
    let _open = tokio::spawn(call(&transport(&server, "orders", "orders"), "hang"));
    wait_until(async || node.0.lock().pop()).await;
    drop(serving);
    let orders = client(&server, "orders").await;
    let answer = orders.request("catga-reply.payments.orders.nodes.ping", Bytes::new()).await;
    assert!(answer.expect("an answer").payload.starts_with(b"leaving "));
}

#[tokio::test]
async fn a_denied_proof_is_sent_once() {
    let mut server = server("");
    reload(&mut server, "catga-call.*.orders.>", "catga-call.*.orders.allowed").await;
    let _serving = serve(&transport(&server, "payments", "payments")).await;
    let orders = transport(&server, "orders", "orders");
    let denials = || server.log_text().expect("a log").matches("Publish Violation").count();
    // First a proof and a call for each name, then only a call.
    for expected in [26, 39] {
        (0..13).for_each(|it| drop(tokio::spawn(call(&orders, &format!("denied.n{it}")))));
        wait_until(async || (denials() >= expected).then_some(())).await;
        call(&orders, "allowed").await.expect("a response");
        assert_eq!(denials(), expected);
    }
}

#[tokio::test]
async fn a_caller_that_may_not_ping_uses_the_queue_group_and_has_no_problem() {
    let mut server = server("");
    deny_pings(&mut server).await;
    let _serving = serve(&transport(&server, "payments", "payments")).await;
    let orders = transport(&server, "orders", "orders");
    charge_often(&orders).await;
    assert_eq!(orders.problem(), None);
    let _open = tokio::spawn(call(&orders, "hang"));
    wait_until(async || (!orders.reports_loss("payments")).then_some(())).await;
}

#[tokio::test]
async fn the_address_of_a_node_takes_only_what_the_queue_group_would_get() {
    let mut server = server("");
    let (usual, other) = (
        r#"["catga-call.*.orders.>", "catga-reply.*.orders.>"]"#,
        r#"{ allow: ["catga-call.*.orders.>", "catga-reply.>"], deny: "catga-call.*.*.refund" }"#,
    );
    reload(&mut server, usual, other).await;
    let payments = transport(&server, "payments", "payments");
    let (node, _serving) = serve(&payments).await;
    for caller in [&payments, &transport(&server, "orders", "orders")] {
        call(caller, "payment.charge").await.expect("a response");
    }
    node.0.lock().clear();
    let orders = client(&server, "orders").await;
    let request = async |rest: String| {
        let subject = format!("catga-reply.payments.orders.{rest}");
        orders.request(subject, Bytes::new()).await.expect("a response")
    };
    let address = request("nodes.ping".to_owned()).await.payload;
    let address = String::from_utf8_lossy(&address);
    let foreign = format!("catga-reply.payments.payments.{address}/payment/charge");
    orders.publish_with_reply(foreign, "catga-reply.payments.a", Bytes::new()).await.expect("sent");
    request(format!("{address}/refund")).await;
    request(format!("{address}/payment/charge")).await;
    assert_eq!(*node.0.lock(), ["orders: payment.charge"]);
}

#[tokio::test]
async fn nodes_that_refuse_proofs_keep_their_share() {
    let server = server("");
    let (node, _serving) = serve(&transport(&server, "payments", "payments")).await;
    let (refusing, mut nodes) = (client(&server, "payments").await, Vec::new());
    for _ in 0..9 {
        let requests = refusing.queue_subscribe("catga-call.payments.*.>", "payments".to_owned());
        nodes.push(requests.await.expect("subscribed"));
    }
    let pings = "catga-reply.payments.payments.nodes.ping";
    refusing.request(pings, Bytes::new()).await.expect("the server has the subscriptions");
    let (orders, mut calls) = (transport(&server, "orders", "orders"), 0);
    let answer = async {
        let mut requests = futures_util::stream::select_all(nodes);
        while let Some(request) = requests.next().await {
            let is_batch = request.headers.is_some_and(|it| it.get("Content-Type").is_some());
            calls += usize::from(!is_batch);
            let (mut headers, reply) = (HeaderMap::new(), request.reply.expect("a subject"));
            headers.insert("Catga-Status", if is_batch { "400" } else { "200" });
            refusing.publish_with_headers(reply, headers, Bytes::new()).await.expect("sent");
        }
    };
    tokio::select! {
        () = answer => {}
        () = charge_often(&orders) => {}
    }
    assert!(calls > 0);
    assert_eq!(calls + node.0.lock().len(), 30);
}
