//! Each saga whose wait a release has changed is woken.

use catga_testkit::disk::{Call, Fault as DiskFault};
use catga_tests::TestCluster;
use catga_tests::office::*;
use catga_tests::purses::app_on_disk;

async fn wait_for(saga: &Saga, book: &str) -> Reply {
    Ok(saga.next::<Noted>(book).await?.text)
}

/// Begins `count` sagas whose names sort before that of the saga `k`.
async fn begin_others(app: &TestApp, count: u64) {
    let begin =
        |number| app.node().send(Flow { number }).key(format!("a{number}")).deadline(SECOND);
    for batch in Vec::from_iter(1..=count).chunks(250) {
        let answers = join_all(batch.iter().map(|number| begin(*number).into_future())).await;
        assert!(answers.iter().all(|it| code(it) == Some(FaultCode::SagaRunning)));
    }
}

#[test]
fn a_saga_beyond_the_limit_of_the_rehearsal_is_woken() {
    run(1, async |host| {
        let mut app = TestApp::start(&host, function!(|it, _, _| wait_for(it, "a").await)).await;
        begin_others(&app, 10_000).await;
        app.begin().await;
        app.release(function!(|it, _, n| wait_for(it, if n == 0 { "x" } else { "a" }).await)).await;
        app.publish("x", "x").await;
        assert_eq!(app.node().send(Flow { number: 0 }).key("k").await, ok("x"));
    });
}

#[test]
fn a_node_that_leads_again_wakes_the_sagas_of_the_leader_in_between() {
    run(1, async |host| {
        let (cluster, partner) = (TestCluster::in_memory(&host), Partner::new(&host));
        let former = function!(|it, _, _| wait_for(it, "a").await);
        let new = function!(|it, _, _| wait_for(it, "x").await);
        let release = |number| {
            let function = if number == 0 { new } else { former };
            let office = Office { partner: partner.clone(), function };
            Catga::builder().service(|_| office)
        };
        let nodes = cluster.start_all(release).await;
        host.advance(2 * MINUTE).await;
        cluster.log().elect(Some(1));
        let call = |deadline| nodes[1].send(Flow { number: 0 }).key("k").deadline(deadline);
        assert_eq!(code(&call(SECOND).await), Some(FaultCode::SagaRunning));
        nodes[1].publish(noted("x", "x")).await.expect("published");
        host.advance(SECOND).await;
        cluster.log().elect(Some(0));
        assert_eq!(call(5 * MINUTE).await, ok("x"));
    });
}

#[test]
fn a_saga_that_the_rehearsal_could_not_read_is_woken() {
    run(1, async |host| {
        let mut app = app_on_disk(&host).await;
        app.release(function!(|it, _, _| wait_for(it, "a").await)).await;
        begin_others(&app, 1).await;
        app.begin().await;
        app.node().shutdown().await;
        app.release(function!(|it, partner, _| {
            if partner.calls().is_empty() {
                partner.call("the first replay").await?;
                let reads = DiskFault::of(Call::Read).every();
                partner.host.disk().fail(reads.on(|it| it.starts_with("/data/journal/history")));
            }
            wait_for(it, "x").await
        }))
        .await;
        app.pass(10 * SECOND).await;
        assert!(app.finds("rehearsal-failed"));
        host.disk().heal();
        app.publish("x", "x").await;
        assert_eq!(app.answer().await, ok("x"));
    });
}
