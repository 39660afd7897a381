//! A request gets a recorded step only if it is that step.

use std::collections::HashSet;

use catga::Builder;
use catga_tests::office::*;

#[derive(Command, Default, Serialize, Deserialize)]
#[command(name = "route.plan", reply = String, error = Refused)]
struct PlanRoute {
    ends: (u32, u32),
    point: [i32; 2],
    seal: Vec<u8>,
    stops: Vec<u32>,
    tags: HashSet<u8>,
    remark: String,
}

/// A saga with the input of a route.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "route.drive", reply = String, error = Refused)]
struct Drive(PlanRoute);

struct Routes;

#[service]
impl Routes {
    async fn plan(&self, cmd: PlanRoute, tx: &mut Tx) -> Reply {
        let text = format!("{:?} {:?}", cmd.ends, cmd.stops);
        tx.append(noted("notes", &text));
        Ok(text)
    }

    async fn drive(&self, _cmd: Drive, _saga: &Saga) -> Reply {
        ok("driven")
    }
}

fn with_routes(builder: Builder) -> Builder {
    builder.service(|_| Routes)
}

/// Each call has another order of the tags. A plan does not keep an input with a long remark.
fn route(remark: u64) -> PlanRoute {
    PlanRoute {
        ends: (1, 2),
        point: [3, 4],
        seal: vec![5, 6],
        stops: vec![7, 8],
        tags: (0..20).collect(),
        remark: "x".repeat(remark as usize),
    }
}

async fn until_paid(saga: &Saga) -> Reply {
    Ok(saga.next::<Noted>("paid").await?.text)
}

async fn book(saga: &Saga, partner: &Partner, what: &str) -> Reply {
    let step = saga.run(what, || partner.call(what));
    let step = if what == "hotel" { step } else { step.added() };
    let booking = step.await?;
    saga.compensate(note(&format!("undo {booking}")));
    Ok(booking)
}

/// Begins the saga `k` with `former`, and wakes it under `new`.
async fn released(
    host: &std::sync::Arc<catga_testkit::VirtualHost>,
    former: Function,
    new: Function,
) -> TestApp {
    let mut app = TestApp::start_with(host, former, with_routes).await;
    app.begin().await;
    app.pass(MINUTE).await;
    app.release(new).await;
    app.publish("paid", "paid").await;
    app.pass(SECOND).await;
    app
}

#[test]
fn added_compensations_do_not_take_the_place_of_a_recorded_one() {
    run(1, async |host| {
        let former = function!(|saga, partner, _| {
            book(saga, partner, "hotel").await?;
            until_paid(saga).await
        });
        let new = function!(|saga, partner, _| {
            for what in ["flight", "car", "hotel"] {
                book(saga, partner, what).await?;
            }
            until_paid(saga).await.and(REFUSED)
        });
        let app = released(&host, former, new).await;
        app.reach(SagaState::Ended).await;
        assert_eq!(app.notes().await, ["undo car", "undo flight", "undo hotel"]);
    });
}

#[test]
fn a_compensation_with_another_input_in_the_same_place_is_the_recorded_one() {
    run(1, async |host| {
        let former = function!(|saga, _, _| {
            saga.compensate(note("kept"));
            saga.keep();
            saga.compensate(note("former"));
            until_paid(saga).await
        });
        let new = function!(|saga, _, _| {
            saga.compensate(note("also kept"));
            saga.keep();
            saga.compensate(note("new"));
            until_paid(saga).await.and(REFUSED)
        });
        let app = released(&host, former, new).await;
        assert_eq!(app.reach(SagaState::Ended).await.steps.len(), 4);
        assert_eq!(app.notes().await, ["former"]);
    });
}

#[test]
fn a_compensation_that_may_be_added_or_changed_pauses() {
    run(1, async |host| {
        let former = function!(|saga, _, _| {
            saga.compensate(note("former"));
            until_paid(saga).await
        });
        let new = function!(|saga, partner, _| {
            saga.compensate(note("added"));
            saga.run("new", || partner.call("new")).await?;
            saga.compensate(note("former"));
            until_paid(saga).await.and(REFUSED)
        });
        let app = released(&host, former, new).await;
        app.assert_blocked(SagaState::Paused, r#"requests it with {"text":"added"}"#).await;
        app.saga().skip().await.expect("paused");
        app.reach(SagaState::Ended).await;
        assert_eq!(app.notes().await, ["added", "former"]);
    });
}

#[test]
fn an_added_timer_does_not_take_the_place_of_one_that_has_fired() {
    run(1, async |host| {
        let former = function!(|saga, _, _| {
            saga.sleep(SECOND).await;
            until_paid(saga).await
        });
        let new = function!(|saga, _, _| {
            saga.sleep(HOUR).await;
            saga.sleep(SECOND).await;
            until_paid(saga).await
        });
        let app = released(&host, former, new).await;
        app.assert_blocked(SagaState::Paused, "`sleep` is recorded with 1s").await;
        app.saga().skip().await.expect("paused");
        app.pass(50 * MINUTE).await;
        app.reach(SagaState::Waiting).await;
        assert_eq!(app.answer().await, ok("paid"));
    });
}

#[test]
fn a_timer_that_may_be_added_or_changed_pauses_until_it_is_accepted() {
    run(1, async |host| {
        let former = function!(|saga, _, _| {
            join(saga.sleep(HOUR), until_paid(saga)).await.1?;
            saga.send(note("remind")).await
        });
        let new = function!(|saga, _, _| {
            join(saga.sleep(100 * HOUR), until_paid(saga)).await.1?;
            saga.send(note("remind")).await
        });
        let app = released(&host, former, new).await;
        app.assert_blocked(SagaState::Paused, "`sleep` is recorded with 3600s").await;
        app.saga().accept().await.expect("paused");
        assert_eq!(app.answer().await, ok("1"));
    });
}

#[test]
fn a_changed_timer_that_the_saga_has_passed_is_the_recorded_one() {
    run(1, async |host| {
        let former = function!(|saga, _, _| {
            saga.deadline(2 * HOUR);
            saga.sleep(SECOND).await;
            until_paid(saga).await
        });
        let new = function!(|saga, _, _| {
            saga.deadline(SECOND);
            saga.sleep(100 * HOUR).await;
            until_paid(saga).await?;
            saga.send(tell("slow")).await
        });
        assert_eq!(released(&host, former, new).await.answer().await, ok("slow"));
    });
}

#[test]
fn a_timer_is_not_taken_for_a_timeout_with_the_same_time() {
    async fn order(saga: &Saga, delay: Option<Duration>) -> Reply {
        if let Some(delay) = delay {
            saga.sleep(delay).await;
        }
        match select(saga.next::<Noted>("paid"), saga.sleep(HOUR)).await {
            Either::Left(_) => saga.send(note("ship")).await?,
            Either::Right(_) => saga.send(note("cancel")).await?,
        };
        Ok(saga.next::<Noted>("closed").await?.text)
    }
    let none = function!(|saga, _, _| order(saga, None).await);
    let short = function!(|saga, _, _| order(saga, Some(MINUTE)).await);
    let same = function!(|saga, _, _| order(saga, Some(HOUR)).await);
    for (former, new, done) in
        [(short, same, "cancel"), (none, same, "cancel"), (same, none, "ship")]
    {
        run(1, async |host| {
            let mut app = TestApp::start(&host, former).await;
            app.begin().await;
            app.pass(65 * MINUTE).await;
            app.release(new).await;
            app.publish("closed", "closed").await;
            app.publish("paid", "paid").await;
            app.assert_blocked(SagaState::Paused, "a wait for an event").await;
            app.saga().skip().await.expect("paused");
            assert_eq!(app.answer().await, ok("closed"));
            assert_eq!(app.notes().await, [done]);
        });
    }
}

#[test]
fn an_added_deadline_counts() {
    run(1, async |host| {
        let former = function!(|saga, _, _| {
            saga.send(note("a")).await?;
            saga.deadline(100 * HOUR);
            until_paid(saga).await
        });
        let new = function!(|saga, _, _| {
            saga.deadline(MINUTE);
            saga.send(note("a")).await?;
            saga.deadline(100 * HOUR);
            until_paid(saga).await?;
            until_paid(saga).await
        });
        let app = released(&host, former, new).await;
        assert_eq!(code(&app.answer().await), Some(FaultCode::SagaCancelled));
    });
}

#[test]
fn a_step_in_another_order_does_not_get_the_recorded_result() {
    async fn plan(saga: &Saga, routes: Vec<PlanRoute>) -> Reply {
        for route in routes {
            saga.send(route).await?;
        }
        until_paid(saga).await
    }
    let small = function!(|saga, _, _| plan(saga, vec![route(0)]).await);
    let large = function!(|saga, _, _| plan(saga, vec![route(600)]).await);
    for (former, new, added) in [
        (
            small,
            function!(
                |it, _, _| plan(it, vec![PlanRoute { ends: (2, 1), ..route(0) }, route(0)]).await
            ),
            "(2, 1) [7, 8]",
        ),
        (
            large,
            function!(|it, _, _| plan(it, vec![PlanRoute { ends: (2, 1), ..route(600) }]).await),
            "(2, 1) [7, 8]",
        ),
        (
            small,
            function!(|it, _, _| {
                plan(it, vec![PlanRoute { stops: vec![8, 7], ..route(0) }, route(0)]).await
            }),
            "(1, 2) [8, 7]",
        ),
    ] {
        run(1, async |host| {
            let app = released(&host, former, new).await;
            app.assert_blocked(SagaState::Paused, "`route.plan` is recorded with").await;
            app.saga().skip().await.expect("paused");
            assert_eq!(app.answer().await, ok("paid"));
            assert_eq!(app.notes().await, ["(1, 2) [7, 8]", added]);
        });
    }
}

#[test]
fn steps_with_sets_and_with_lists_made_of_sets_are_replayed() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            let stops = || (0..20).collect::<HashSet<u32>>().into_iter().collect();
            for route in [route(0), route(0), route(600), route(600)] {
                saga.send(route).await?;
            }
            saga.send(PlanRoute { stops: stops(), ..route(0) }).await?;
            saga.send(PlanRoute { stops: stops(), ..route(600) }).await?;
            until_paid(saga).await
        });
        let app = released(&host, function, function).await;
        assert_eq!(app.answer().await, ok("paid"));
        assert_eq!(app.notes().await.len(), 6);
    });
}

#[test]
fn a_key_does_not_match_a_list_a_tuple_or_an_array_in_another_order() {
    run(1, async |host| {
        let app = TestApp::start_with(&host, function!(|_, _, _| ok("")), with_routes).await;
        let node = app.node();
        for _ in 0..2 {
            assert_eq!(node.send(route(0)).key("k").await, ok("(1, 2) [7, 8]"));
            assert_eq!(node.send(Drive(route(0))).key("k").await, ok("driven"));
        }
        let others: [fn() -> PlanRoute; 4] = [
            || PlanRoute { stops: vec![8, 7], ..route(0) },
            || PlanRoute { ends: (2, 1), ..route(0) },
            || PlanRoute { point: [4, 3], ..route(0) },
            || PlanRoute { seal: vec![6, 5], ..route(0) },
        ];
        for other in others {
            let answers =
                [node.send(other()).key("k").await, node.send(Drive(other())).key("k").await];
            assert_eq!(answers.each_ref().map(code), [Some(FaultCode::PayloadMismatch); 2]);
        }
    });
}

#[test]
fn the_status_has_the_inputs_of_a_step_and_of_its_compensation() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            saga.send(note("charge 17")).compensate(tell("no refund of 17")).await.and(REFUSED)
        });
        let app = TestApp::start(&host, function).await;
        assert_eq!(app.answer().await, REFUSED);
        let status = serde_json::to_value(app.reach(SagaState::Stuck).await).expect("JSON");
        assert_eq!(status["steps"][0]["input"]["text"], "charge 17");
        assert_eq!(status["steps"][0]["compensationInput"]["text"], "no refund of 17");
    });
}
