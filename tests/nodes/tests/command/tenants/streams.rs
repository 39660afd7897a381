//! The declaration, reads of streams, and the streams from before the program had tenants.

use catga::history::{At, StateError};
use catga::{RecordedEvent, States};

use super::*;

const DENIED: Option<FaultCode> = Some(FaultCode::Denied);

/// Counts the invoices in a spawned task, which gets the caller's tenant if the flag is set.
#[derive(Query, Serialize, Deserialize)]
#[query(name = "invoice.count", reply = u64)]
struct CountInTask(bool);

/// Replies with the payments of the invoice, without a `Tx`.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "invoice.print", reply = Option<u64>)]
struct Print(u64);

struct Reports(States<Invoice>);

#[service]
impl Reports {
    async fn count(&self, CountInTask(passes_tenant): CountInTask) -> Answer<u64> {
        let invoices = match Context::current().tenant {
            Some(tenant) if passes_tenant => self.0.of_tenant(tenant),
            _ => self.0.clone(),
        };
        let task = tokio::spawn(async move { invoices.by(Invoice::NUMBER).count().await });
        Ok(task.await.expect("it does not panic")?)
    }

    async fn print(&self, Print(number): Print) -> Answer<Option<u64>> {
        Ok(self.0.get(&number).await?.map(|invoice| invoice.payments))
    }
}

fn with_reports() -> Builder {
    billing().service(|wiring| Reports(wiring.states()))
}

fn streams(events: &[RecordedEvent]) -> Vec<&str> {
    events.iter().map(|event| event.meta.stream.as_str()).collect()
}

#[test]
fn without_the_declaration_whatever_has_a_tenant_fails() {
    run(1, async |host| {
        let node = start(&host, without_tenants().service(|it| Reports(it.states()))).await;
        node.send(Issue(1)).await.expect("issued");
        let invoices = node.states::<Invoice>();
        let events = async { node.events().page(10).await };
        for refusal in [
            fault(node.send(Pay(1)).tenant("north").await),
            fault(node.send(Print(1)).tenant("north").await),
            fault(node.send(Review(0)).tenant("north").await),
            fault(node.ask(CountInTask(false)).tenant("north").await),
            node.append([Paid { number: 1 }]).tenant("north").await.expect_err("an append"),
            within("north", invoices.get(&1)).await.expect_err("a state"),
            within("north", events).await.expect_err("the history"),
            invoices_of(&node, "north").await.expect_err("a list"),
        ] {
            assert_eq!(refusal.code(), FaultCode::Internal, "{refusal}");
            assert!(refusal.message().contains(".separate_tenants()"), "{refusal}");
        }
        assert_eq!(payments(&node, 1).await, 0);
    });
}

#[test]
fn an_empty_tenant_is_refused() {
    run(1, async |host| {
        let node = start(&host, billing()).await;
        assert_eq!(fault(node.send(Issue(1)).tenant("").await).code(), FaultCode::InvalidMessage);
    });
}

#[test]
fn a_state_is_read_by_its_tenant_or_by_a_read_that_names_its_tenants() {
    run(1, async |host| {
        let node = start(&host, billing()).await;
        issue_two(&node).await;
        let invoices = node.states::<Invoice>();
        assert_eq!(code(within("north", invoices.get(&1)).await), None);
        assert_eq!(code(within("south", invoices.get(&1)).await), DENIED);
        assert_eq!(code(invoices.get(&1).await), DENIED);
        assert_eq!(code(invoices.of_tenant("north").get(&1).await), None);
        assert_eq!(code(invoices.of_tenant("south").get(&1).await), DENIED);

        assert_eq!(within("north", invoices.get(&9)).await, Ok(None));
        assert_eq!(invoices.all_tenants().get(&9).await, Ok(None));
        assert_eq!(code(invoices.get(&9).await), DENIED);

        let history = || node.state::<Invoice>(&1);
        assert!(history().of_tenant("north").at(At::Latest).await.is_ok());
        assert!(history().all_tenants().at(At::Latest).await.is_ok());
        for refused in [history(), history().of_tenant("south")] {
            let Err(StateError::Fault(refusal)) = refused.at(At::Latest).await else {
                panic!("the state is read");
            };
            assert_eq!(refusal.code(), FaultCode::Denied);
        }
    });
}

#[test]
fn a_read_across_streams_says_whose_streams_it_wants() {
    run(1, async |host| {
        let node = start(&host, billing()).await;
        issue_two(&node).await;
        let invoices = node.states::<Invoice>();
        for refusal in [
            invoices.by(Invoice::NUMBER).count().await.expect_err("a list"),
            node.events().page(10).await.expect_err("the history"),
        ] {
            assert_eq!(refusal.code(), FaultCode::Denied);
            assert!(refusal.message().contains("all_tenants()"), "{refusal}");
        }
        assert_eq!(invoices.all_tenants().by(Invoice::NUMBER).count().await, Ok(2));
        assert_eq!(invoices_of(&node, "south").await, Ok(vec![2]));
        let all = node.events().all_tenants().of::<Issued>().page(10).await.expect("read");
        assert_eq!(streams(&all.events), ["invoice/1", "invoice/2"]);
    });
}

#[test]
fn across_streams_a_tenant_reads_its_own_events_and_the_shared_ones() {
    for (builder, expected) in [
        (billing(), &["invoice/2"][..]),
        (billing().shared_by_tenants::<Invoice>(), &["invoice/3", "invoice/1", "invoice/2"]),
    ] {
        run(1, async |host| {
            start(&host, without_tenants()).await.send(Issue(3)).await.expect("issued");
            let node = start(&host, builder).await;
            node.tenants().assign_all("north").await.expect("assigned");
            issue_two(&node).await;
            node.send(Claim(1)).tenant("north").await.expect("claimed");
            node.send(Review(0)).tenant("north").await.expect("reviewed");
            node.send(Review(0)).await.expect("reviewed");
            greet(&node, "north", 7).await;

            let page = node.events().of_tenant("south").page(100).await.expect("read");
            assert_eq!(streams(&page.events), expected);
            let page = node.events().of_tenant("north").page(100).await.expect("read");
            assert!(streams(&page.events).iter().any(|stream| stream.starts_with("catga.unique")));
        });
    }
}

#[test]
fn a_spawned_task_has_no_tenant_until_it_is_given_one() {
    run(1, async |host| {
        let node = start(&host, with_reports()).await;
        issue_two(&node).await;
        assert_denied(node.ask(CountInTask(false)).tenant("north").await);
        assert_eq!(node.ask(CountInTask(true)).tenant("north").await, Ok(1));
    });
}

#[test]
fn a_stream_from_before_the_tenants_is_for_no_tenant_until_it_is_assigned() {
    run(1, async |host| {
        start(&host, without_tenants()).await.send(Issue(3)).await.expect("issued");
        let node = start(&host, billing()).await;
        issue_two(&node).await;
        assert_eq!(node.send(Pay(3)).await, Ok(()));
        assert_eq!(code(node.states::<Invoice>().get(&3).await), None);
        let refusal = fault(node.send(Pay(3)).tenant("north").await);
        assert_eq!(refusal.code(), FaultCode::Denied);
        assert!(refusal.message().contains("node.tenants()"), "{refusal}");
        assert_eq!(code(invoices_of(&node, "north").await), Some(FaultCode::WrongState));
        let events = node.events().of_tenant("north").of::<Issued>().page(10).await;
        assert_eq!(code(events), Some(FaultCode::WrongState));

        node.tenants().assign::<Invoice>(&3, "north").await.expect("assigned");
        let check = async |node: &Node| {
            assert_eq!(node.send(Pay(3)).tenant("north").await, Ok(()));
            assert_denied(node.send(Pay(3)).tenant("south").await);
            assert_denied(node.send(Pay(3)).await);
            assert_eq!(invoices_of(node, "north").await, Ok(vec![1, 3]));
            assert_eq!(invoices_of(node, "south").await, Ok(vec![2]));
        };
        check(&node).await;
        check(&start(&host, billing()).await).await;
    });
}

#[test]
fn each_node_of_a_cluster_separates_and_follows_an_assignment() {
    run(1, async |host| {
        let cluster = TestCluster::on_raft(&host, 1, 3);
        let nodes = cluster.start_all(|_| without_tenants()).await;
        nodes[0].send(Issue(3)).await.expect("issued");
        cluster.stop(&nodes).await;
        for number in 0..3 {
            cluster.power_cycle(number).await;
        }

        let nodes = cluster.start_all(|_| with_reports()).await;
        let follower = &nodes[(leader(&nodes) + 1) % 3];
        issue_two(follower).await;
        // Each node has seen the stream without its tenant.
        for node in &nodes {
            assert_denied(node.send(Print(3)).tenant("north").await);
        }
        follower.tenants().assign::<Invoice>(&3, "north").await.expect("assigned");
        for node in &nodes {
            assert_eq!(node.send(Print(3)).tenant("north").await, Ok(Some(0)));
            assert_denied(node.send(Print(3)).await);
            assert_denied(node.send(Pay(1)).tenant("south").await);
            assert_denied(node.send(Issue(4)).await);
            assert_eq!(invoices_of(node, "north").await, Ok(vec![1, 3]));
        }
    });
}

#[test]
fn a_handler_without_a_transaction_reads_the_newest_state_on_a_lagging_node() {
    run(1, async |host| {
        let cluster = TestCluster::in_memory(&host);
        let [leader, lagging, _third] = cluster.start_all(|_| with_reports()).await;
        cluster.log().set_lagging(1, true);
        issue_two(&leader).await;
        assert_denied(lagging.send(Print(1)).tenant("south").await);
        leader.send(Pay(1)).tenant("north").await.expect("paid");
        assert_eq!(lagging.send(Print(1)).tenant("north").await, Ok(Some(1)));
    });
}
