//! A release makes a saga wait for another stream, event or time.

use catga_tests::office::*;
use catga_tests::purses::{Carried, Filled, Lost};
use catga_tests::shop::shop;
use catga_tests::{TestCluster, leader};

async fn approvals(saga: &Saga, books: &[&str]) -> Reply {
    let mut texts = String::new();
    for (book, index) in books.iter().zip(0_u32..) {
        texts += &saga.next::<Noted>(*book).named(&("approval", index)).await?.text;
    }
    Ok(texts)
}

#[test]
fn a_named_wait_for_another_stream_pauses() {
    let answered = function!(|it, _, _| approvals(it, &["x", "b"]).await);
    let open = function!(|it, _, _| approvals(it, &["a", "x"]).await);
    for (new, is_kept, answer) in
        [(answered, true, "ab"), (answered, false, "xb"), (open, true, "ab"), (open, false, "ax")]
    {
        run(1, async |host| {
            let former = function!(|it, _, _| approvals(it, &["a", "b"]).await);
            let mut app = TestApp::start(&host, former).await;
            app.begin().await;
            app.publish("a", "a").await;
            app.pass(SECOND).await;
            app.release(new).await;
            app.assert_blocked(SagaState::Paused, "`noted` of book/x").await;
            let saga = app.saga();
            if is_kept { saga.accept().await } else { saga.skip().await }.expect("paused");
            app.pass(SECOND).await;
            app.restart().await;
            join(app.publish("x", "x"), app.publish("b", "b")).await;
            assert_eq!(app.answer().await, ok(answer));
        });
    }
}

#[test]
fn an_open_wait_for_another_event_does_not_get_it_twice() {
    let former = function!(|it, _, _| it.next::<Lost>(&1).named("n").await.map(|_| ok(""))?);
    let new = function!(|it, _, _| {
        it.next::<Filled>(&1).named("n").await?;
        ok(it.next::<Filled>(&1).within(MINUTE).await.map_or("once", |_| "twice"))
    });
    run(1, async |host| {
        let mut app = TestApp::start(&host, former).await;
        app.begin().await;
        app.release(new).await;
        app.node().publish(Carried { purse: 1, coins: 0 }).await.expect("published");
        app.node().publish(Filled { purse: 1 }).await.expect("published");
        app.assert_blocked(SagaState::Paused, "step `n`").await;
        app.saga().accept().await.expect("paused");
        assert_eq!(app.answer().await, ok("once"));
    });
}

#[test]
fn a_new_wait_needs_no_event_of_the_former_stream_after_a_rolling_upgrade() {
    run(1, async |host| {
        let (cluster, partner) = (TestCluster::on_raft(&host, 1, 3), Partner::new(&host));
        let release = |function| {
            let office = Office { partner: partner.clone(), function };
            shop().service(|_| office)
        };
        let former = function!(|it, _, _| Ok(it.next::<Noted>("a").await?.text));
        let new = function!(|it, _, _| Ok(it.next::<Noted>("x").await?.text));
        let mut nodes = cluster.start_all(|_| release(former)).await;
        let last = leader(&nodes);
        for number in [(last + 1) % 3, (last + 2) % 3] {
            cluster.restart(&mut nodes, number, release(new), cluster.config(number)).await;
        }
        let node = &nodes[(last + 1) % 3];
        let call = |deadline| node.send(Flow { number: 0 }).key("k").deadline(deadline);
        call(SECOND).await.expect_err("it waits");
        node.publish(noted("x", "x")).await.expect("published");
        nodes[last].shutdown().await;
        assert_eq!(call(2 * MINUTE).await, ok("x"));
    });
}

async fn timers(saga: &Saga, names: [&str; 3], minutes: &[u32]) -> Reply {
    for (name, minutes) in names.into_iter().zip(minutes) {
        saga.sleep(*minutes * MINUTE).named(name).await;
    }
    ok("")
}

#[test]
fn a_time_that_moves_to_another_index_pauses() {
    const INDEXES: [&str; 3] = ["day-0", "day-1", "day-2"];
    const WORDS: [&str; 3] = ["pay", "pack", "ship"];
    for (former, new, pauses) in [
        (
            function!(|it, _, _| timers(it, INDEXES, &[2, 3]).await),
            function!(|it, _, _| timers(it, INDEXES, &[1, 2, 3]).await),
            true,
        ),
        (
            function!(|it, _, _| timers(it, WORDS, &[2, 3]).await),
            function!(|it, _, _| timers(it, WORDS, &[1, 2, 3]).await),
            false,
        ),
    ] {
        run(1, async |host| {
            let mut app = TestApp::start(&host, former).await;
            app.begin().await;
            app.release(new).await;
            if pauses {
                app.assert_blocked(SagaState::Paused, "the time of the recorded step").await;
                app.saga().skip().await.expect("paused");
            }
            assert_eq!(app.answer().await, ok(""));
        });
    }
}

#[test]
fn a_child_that_moves_to_another_index_pauses() {
    async fn family(saga: &Saga, number: u64, children: &[u64]) -> Reply {
        for (child, index) in children.iter().zip(0_u32..).filter(|_| number == 0) {
            saga.send(Flow { number: *child }).named(&("child", index)).await?;
        }
        saga.sleep(MINUTE).await;
        ok("")
    }
    run(1, async |host| {
        let mut app = TestApp::start(&host, function!(|it, _, n| family(it, n, &[2]).await)).await;
        app.begin().await;
        app.release(function!(|it, _, n| family(it, n, &[1, 2]).await)).await;
        app.assert_blocked(SagaState::Paused, "which now has another input").await;
    });
}

#[test]
fn other_events_wake_no_saga_on_a_host_without_a_build_id() {
    run(1, async |host| {
        let function = function!(|it, partner, _| {
            partner.call("replay").await?;
            it.next::<Lost>(&1).await?;
            ok("")
        });
        let mut app = TestApp::start(&host, function).await;
        host.set_build_id(0);
        app.restart().await;
        app.node().publish(Carried { purse: 1, coins: 0 }).await.expect("published");
        app.begin().await;
        // Each start may be another release, which looks for changed waits and renews this one once.
        for replays in [0, 2] {
            let before = app.partner.calls().len();
            for _ in 0..5 {
                app.node().publish(Filled { purse: 1 }).await.expect("published");
                app.pass(SECOND).await;
            }
            assert_eq!(app.partner.calls().len() - before, replays);
            app.restart().await;
        }
        app.node().publish(Lost { purse: 1 }).await.expect("published");
        assert_eq!(app.answer().await, ok(""));
    });
}
