//! Two journals that export under one name.

use std::fmt;
use std::sync::Arc;

use bytes::Bytes;
use catga_calls::{CallError, CallHandler, CallRequest, CallResponse, CallTransport, Serving};
use catga_host::{BoxFuture, Host};
use catga_testkit::VirtualHost;
use catga_tests::TestCluster;

use crate::fixture::*;

contract! { Stateless: Ring, WhoAmI }

/// The transport of payments. It loses all claims until this time.
#[derive(Debug)]
struct Deaf(MemoryCalls, tokio::time::Instant);

impl CallTransport for Deaf {
    fn check(&self) -> Result<(), String> {
        Ok(())
    }

    fn call(
        &self,
        _: &Arc<dyn Host>,
        _: &str,
        _: CallRequest,
    ) -> BoxFuture<'static, Result<CallResponse, CallError>> {
        unreachable!("it only serves")
    }

    fn serve(&self, handler: Arc<dyn CallHandler>) -> BoxFuture<'static, Result<Serving, String>> {
        self.0.of("payments").serve(handler)
    }

    fn claim_name(&self, claim: Bytes) -> BoxFuture<'static, Result<Option<Bytes>, String>> {
        let is_lost = tokio::time::Instant::now() < self.1;
        self.0.of(if is_lost { "nowhere" } else { "payments" }).claim_name(claim)
    }
}

impl fmt::Display for Deaf {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a deaf transport")
    }
}

fn payments(export: Export) -> catga::Builder {
    Catga::builder().service(|_| Payments(Arc::default())).export(export)
}

async fn start(host: &Arc<VirtualHost>, builder: catga::Builder) -> Node {
    builder.host(host.clone()).start().await.expect("it starts")
}

async fn start_tool(host: &Arc<VirtualHost>, calls: &MemoryCalls) -> Node {
    start(host, Catga::builder().import(import(calls, "backoffice"))).await
}

async fn charge_repeatedly(tool: &Node, cents: i64) {
    for _ in 0..4 {
        tool.send(Charge { cents }).key(cents.to_string()).await.expect("it is answered");
    }
}

fn is_refused(node: &Node) -> bool {
    node.health().degraded.concat().contains("another journal serves")
}

#[test]
fn a_second_journal_serves_only_once_the_first_has_gone_for_good() {
    run(1, async |host| {
        let mut shop = Shop::without_saga(&host).await;
        let second = start(&host, payments(export(&shop.calls))).await;
        let tool = start_tool(&host, &shop.calls).await;
        charge_repeatedly(&tool, 1).await;
        shop.power_cut(PAYMENTS).await;
        shop.pass(30 * SECOND).await;
        shop.restart(PAYMENTS).await;
        shop.pass(2 * MINUTE).await;
        charge_repeatedly(&tool, 1).await;
        assert!(charges(&second).await.is_empty() && is_refused(&second));
        shop.power_cut(PAYMENTS).await;
        shop.pass(2 * MINUTE).await;
        charge_repeatedly(&tool, 2).await;
        assert_eq!((charges(&second).await, is_refused(&second)), (vec![2], false));
    });
}

#[test]
fn a_caller_reports_two_journals_and_the_later_one_stops_when_they_meet() {
    run(1, async |host| {
        let (calls, until) = (MemoryCalls::new(), tokio::time::Instant::now() + MINUTE);
        let deaf = || payments(export(&calls).over(Deaf(calls.clone(), until)));
        let first = start(&host, deaf()).await;
        host.sleep(SECOND).await;
        let (second, tool) = (start(&host, deaf()).await, start_tool(&host, &calls).await);
        host.sleep(SECOND).await;
        charge_repeatedly(&tool, 1).await;
        assert!(tool.health().findings.iter().any(|it| it.code == "import-several-journals"));
        host.sleep(2 * MINUTE).await;
        charge_repeatedly(&tool, 2).await;
        assert_eq!((charges(&first).await, charges(&second).await), (vec![1, 2], vec![1]));
        // The keys of a journal in memory do not come back, so its successor does not wait.
        first.shutdown().await;
        charge_repeatedly(&tool, 3).await;
    });
}

#[test]
fn the_nodes_of_a_cluster_and_replicas_without_state_all_serve() {
    run(1, async |host| {
        let (calls, cluster) = (MemoryCalls::new(), TestCluster::on_raft(&host, 1, 3));
        let api = || Export::new().contract::<PaymentsApi>().caller("orders");
        let members = cluster.start_all(|_| payments(api().over(calls.of("payments")))).await;
        let bell = || Export::new().contract::<Stateless>().caller("orders").over(calls.of("bell"));
        let replicas = [start(&host, payments(bell())).await, start(&host, payments(bell())).await];
        host.sleep(10 * SECOND).await;
        assert!(!members.iter().chain(&replicas).any(is_refused));
    });
}
