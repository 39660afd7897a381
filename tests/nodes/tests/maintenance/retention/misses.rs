//! Readers that hold nothing up, and get to events after these are forgotten.

use axum::body::Body;
use axum::http::Request;
use catga::http::Routes;
use catga_host::Host;
use catga_tests::office::*;
use catga_tests::purses::Op::*;
use catga_tests::purses::*;
use futures_util::StreamExt;
use tower::ServiceExt;

/// The samples of the counter, without its name.
fn misses(node: &Node) -> Vec<String> {
    let text = node.metrics_text();
    let samples = text.lines().filter_map(|line| line.strip_prefix("catga_forgotten_misses_total"));
    let mut samples: Vec<_> = samples.map(str::to_owned).collect();
    samples.sort();
    samples
}

#[test]
fn a_reader_fails_only_if_it_has_missed_one_of_its_events() {
    run(1, async |host| {
        let app = app(&host).await;
        let node = app.node();
        change(node, 1, &[Create]).await.expect("created");
        let late = node.events().after(node.position());
        change(node, 1, &[Fill(2), End]).await.expect("ended");
        change(node, 2, &[Create]).await.expect("created");
        app.pass(3 * MINUTE).await;
        let first = async |events: catga::history::Events| {
            events.live().next().await.expect("an event").expect("readable").meta.version
        };
        assert_eq!(first(node.events().stream::<Purse>(&1_u32)).await, 4);
        assert_eq!(first(late.clone().of::<Lost>()).await, 4);
        assert_eq!(first(late.clone().stream::<Purse>(&2_u32)).await, 1);
        assert_eq!(first(late.clone().even_if_incomplete()).await, 4);
        for events in [late.clone().stream::<Purse>(&1_u32), late] {
            let fault = events.page(9).await.expect_err("it lacks events");
            assert_eq!(fault.code(), FaultCode::Forgotten);
            let mut live = events.live();
            assert_eq!(
                live.next().await.expect("an item").expect_err("a fault").code(),
                fault.code()
            );
            assert_eq!(live.next().await, None);
        }
    });
}

#[test]
fn pages_from_the_start_fail_only_if_retention_overtakes_them() {
    run(1, async |host| {
        let app = app(&host).await;
        let node = app.node();
        change(node, 1, &[Create]).await.expect("created");
        change(node, 2, &[Create, Fill(2), End]).await.expect("ended");
        app.pass(3 * MINUTE).await;
        let first = node.events().page(1).await.expect("a page");
        let cursor = first.next.to_string().parse().expect("a cursor");
        let rest = node.events().resume(cursor);
        assert!(!rest.page(9).await.expect("what is kept").events.is_empty());

        change(node, 3, &[Create, End]).await.expect("ended");
        app.pass(3 * MINUTE).await;
        assert_eq!(rest.page(9).await.expect_err("overtaken").code(), FaultCode::Forgotten);
    });
}

/// A node that forgets the steps of sagas sooner than the events of purses, and compacts both.
async fn with_short_sagas(host: &std::sync::Arc<catga_testkit::VirtualHost>) -> Node {
    let function = function!(|saga, _, _| {
        saga.sleep(SECOND).await;
        ok("")
    });
    let mut app = TestApp::start_with(host, function, with_ledger).await;
    app.power_cut().await;
    let mut limits = compacting_often();
    limits.ended_sagas = 5 * SECOND;
    limits.forget_interval = SECOND;
    app.builder().limits(limits).data_dir(small_segments()).start().await.expect("it starts")
}

#[test]
fn a_later_event_that_was_forgotten_earlier_excuses_no_gap() {
    run(1, async |host| {
        let node = with_short_sagas(&host).await;
        change(&node, 1, &[Create, Fill(2), End]).await.expect("ended");
        node.send(Flow { number: 0 }).key("k").deadline(MINUTE).await.expect("answered");
        host.sleep(15 * SECOND).await;
        let first = node.events().page(1).await.expect("a page");
        let rest = node.events().resume(first.next);
        rest.page(99).await.expect("the purse is whole");

        host.sleep(MINUTE).await;
        assert_eq!(rest.page(99).await.expect_err("overtaken").code(), FaultCode::Forgotten);
    });
}

#[test]
fn compacted_events_fail_a_reader_by_name_unless_they_are_steps_of_sagas() {
    run(1, async |host| {
        let node = with_short_sagas(&host).await;
        change(&node, 2, &[Create]).await.expect("created");
        let late = node.events().named("purse.filled").after(node.position());
        for number in 0..40 {
            let flow = node.send(Flow { number: 0 }).key(format!("k{number}"));
            flow.deadline(MINUTE).await.expect("answered");
        }
        change(&node, 2, &[Fill(100), Fill(100)]).await.expect("filled");
        host.sleep(5 * MINUTE).await;
        assert!(has_compacted_segment(&host));
        assert_eq!(late.page(999).await.expect("it lacks nothing").events.len(), 200);

        change(&node, 1, &[Create, Fill(100), Fill(100), Fill(100), End]).await.expect("ended");
        change(&node, 2, &[Fill(100), Fill(100)]).await.expect("filled");
        host.sleep(5 * MINUTE).await;
        assert_eq!(late.page(999).await.expect_err("a gap").code(), FaultCode::Forgotten);
        let kept = node.events().named("purse.filled").page(999).await.expect("what is kept");
        assert_eq!(kept.events.len(), 400);
    });
}

#[test]
fn a_reader_does_not_miss_the_forgotten_events_of_another_tenant() {
    run(1, async |host| {
        let function = function!(|_, _, _| ok(""));
        let app =
            TestApp::start_with(&host, function, |builder| with_ledger(builder).separate_tenants())
                .await;
        let node = app.node();
        node.send(Change(1, Create)).tenant("north").await.expect("created");
        let late = node.events().after(node.position());
        for op in [Fill(2), End] {
            node.send(Change(1, op)).tenant("north").await.expect("changed");
        }
        app.pass(3 * MINUTE).await;
        late.clone().of_tenant("south").page(9).await.expect("it lacks nothing");
        let fault = late.of_tenant("north").page(9).await.expect_err("a gap");
        assert_eq!(fault.code(), FaultCode::Forgotten);
    });
}

#[test]
fn a_route_of_events_tells_a_client_that_has_missed_some() {
    run(1, async |host| {
        let app = app(&host).await;
        let node = app.node();
        change(node, 1, &[Create]).await.expect("created");
        let path = format!("/purses/1?after={}", node.position());
        change(node, 1, &[Fill(2), End]).await.expect("ended");
        app.pass(3 * MINUTE).await;
        let routes = Routes::new("").events_open::<Purse>("/purses/{purse}");
        let router = routes.into_router(node.clone()).expect("the routes are valid");
        let get = async |accept: &str| {
            let request = Request::get(&path).header("accept", accept).body(Body::empty());
            let Ok(response) = router.clone().oneshot(request.expect("a request")).await;
            response
        };
        assert_eq!(get("application/json").await.status().as_u16(), 404);

        let mut chunks = get("text/event-stream").await.into_body().into_data_stream();
        let mut text = String::new();
        while !text.contains("\"version\":4") {
            let chunk = chunks.next().await.expect("it goes on").expect("readable");
            text.push_str(&String::from_utf8_lossy(&chunk));
        }
        assert!(text.contains("event: reset"), "{text}");
    });
}

#[test]
fn a_saga_that_begins_to_wait_after_its_event_is_forgotten_is_counted_and_pauses() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            saga.sleep(HOUR).await;
            saga.next::<Filled>(&1_u32).await?;
            ok("got")
        });
        let app = TestApp::start_with(&host, function, with_ledger).await;
        app.begin().await;
        change(app.node(), 1, &[Create, Fill(1), BeginAgain]).await.expect("filled");
        app.pass(2 * HOUR).await;
        let misses = misses(app.node());
        assert!(matches!(&misses[..], [one] if one.starts_with(r#"{kind="saga""#)), "{misses:?}");
        app.assert_blocked(SagaState::Paused, "choose a longer `ended`").await;
        app.saga().accept().await.expect_err("the event is gone");
        app.saga().skip().await.expect("paused");
        change(app.node(), 1, &[Fill(1)]).await.expect("filled");
        assert_eq!(app.answer().await, ok("got"));
    });
}

#[test]
fn a_subscriber_that_a_release_has_left_out_keeps_its_events_until_it_is_removed() {
    fn with_auditors(builder: catga::Builder) -> catga::Builder {
        with_ledger(builder).service(|_| Auditors::default())
    }
    async fn restart(app: &mut TestApp, configure: fn(catga::Builder) -> catga::Builder) {
        app.node().shutdown().await;
        app.configure = configure;
        app.restart().await;
    }
    run(1, async |host| {
        let mut app = app_on_disk(&host).await;
        restart(&mut app, with_auditors).await;
        change(app.node(), 1, &[Create, Fill(1)]).await.expect("filled");
        app.pass(3 * MINUTE).await;
        restart(&mut app, with_ledger).await;
        change(app.node(), 1, &[Fill(1), End]).await.expect("ended");
        app.pass(3 * MINUTE).await;
        assert_eq!(versions(app.node(), 1).await, [1, 2, 3, 4]);
        app.node().remove_subscriber("audit").await.expect("removed");
        app.pass(3 * MINUTE).await;
        assert_eq!(versions(app.node(), 1).await, [4]);

        // The cursor of `each = "node"` holds nothing up.
        restart(&mut app, with_auditors).await;
        app.pass(MINUTE).await;
        assert_eq!(misses(app.node()), [r#"{kind="subscriber",name="display"} 1"#]);
        let reasons = app.node().health().degraded.concat();
        assert!(reasons.contains("`display` is paused: it has missed"), "{reasons}");
    });
}

#[test]
fn a_restored_saga_keeps_its_event_while_it_is_held() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            saga.sleep(5 * SECOND).await;
            saga.next::<Filled>(&1_u32).await?;
            ok("got")
        });
        let mut app = app_on_disk(&host).await;
        app.release(function).await;
        app.begin().await;
        change(app.node(), 1, &[Create, Fill(1), End]).await.expect("ended");
        app.node().backup("/backups").await.expect("a backup");
        app.restore().await;
        app.pass(5 * MINUTE).await;
        app.restart().await;
        app.pass(MINUTE).await;
        app.node().resume_restored().await.expect("resumed");
        assert_eq!(app.answer().await, ok("got"));
        app.pass(3 * MINUTE).await;
        assert_eq!(versions(app.node(), 1).await, [3]);
    });
}

#[derive(Default, Serialize, Deserialize)]
struct Pages(u64);

#[projection(name = "pages")]
impl Pages {
    fn noted(&mut self, _event: &Noted) {
        self.0 += 1;
    }
}

#[test]
fn a_projection_is_not_counted_for_compacted_events_of_other_categories() {
    run(1, async |host| {
        let mut app = app(&host).await;
        app.power_cut().await;
        let start = async || {
            let data = small_segments();
            let builder = app.builder().limits(compacting_often()).data_dir(data).service(|n| {
                n.projection::<Pages>();
                Auditors::default()
            });
            builder.start().await.expect("it starts")
        };
        let node = start().await;
        node.send(note("first")).await.expect("noted");
        node.shutdown().await;
        host.power_cut().await;
        let node = start().await;
        change(&node, 1, &[Create, Fill(100), Fill(100), Fill(100), End]).await.expect("ended");
        change(&node, 2, &[Create, Fill(100), Fill(100)]).await.expect("filled");
        host.sleep(10 * MINUTE).await;
        assert!(has_compacted_segment(&host));
        host.power_cut().await;
        let counted = misses(&start().await).concat();
        assert!(!counted.contains("projection"), "{counted}");
    });
}

#[test]
fn compacted_events_pause_only_a_subscriber_that_was_left_out() {
    struct Display;

    #[service]
    impl Display {
        #[subscriber(name = "display", each = "node", from = "now")]
        async fn display(&self, _event: &Carried) -> Result<(), String> {
            Ok(())
        }
    }

    for is_left_out in [false, true] {
        run(1, async move |host| {
            let mut app = app(&host).await;
            app.power_cut().await;
            let start = async |has_display: bool| {
                let builder = app.builder().limits(compacting_often()).data_dir(small_segments());
                let builder = if has_display { builder.service(|_| Display) } else { builder };
                builder.start().await.expect("it starts")
            };
            let node = start(true).await;
            change(&node, 2, &[Create]).await.expect("created");
            host.sleep(MINUTE).await;
            host.power_cut().await;
            let node = start(!is_left_out).await;
            change(&node, 1, &[Create, Fill(100), Fill(100), Fill(100), End]).await.expect("ended");
            change(&node, 2, &[Fill(100), Fill(100)]).await.expect("filled");
            host.sleep(10 * MINUTE).await;
            assert!(has_compacted_segment(&host));
            host.power_cut().await;
            let node = start(true).await;
            host.sleep(SECOND).await;
            let is_paused = || {
                let mut findings = node.health().findings.into_iter();
                findings.any(|it| {
                    it.code == "subscriber-paused" && it.message.contains("missed events")
                })
            };
            assert_eq!(is_paused(), is_left_out);
            assert_eq!(node.resume_subscriber("display"), is_left_out);
            host.sleep(SECOND).await;
            assert!(!is_paused());
        });
    }
}
