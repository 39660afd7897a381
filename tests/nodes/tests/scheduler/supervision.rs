//! Jobs that hang, fail or end the process stop no other job, and do not go unnoticed.

use std::future::pending;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use catga::{Builder, Limits};
use catga_tests::office::*;

const NO_SAGA: Function = function!(|_, _, _| REFUSED);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "hang", reply = String, error = Refused)]
struct Hang {}

/// Fails with the fault of this code.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "fail", reply = String, error = Refused)]
struct Fail(String);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "other-flow", reply = String, error = Refused)]
struct OtherFlow {}

struct Trouble;

#[service]
impl Trouble {
    async fn hang(&self, _cmd: Hang) -> Reply {
        pending().await
    }

    async fn fail(&self, Fail(code): Fail) -> Reply {
        Err(Fault::new(FaultCode::parse(&code).expect("a code"), "it is so").into())
    }

    async fn other_flow(&self, _cmd: OtherFlow, saga: &Saga) -> Reply {
        saga.send(tell("other")).await
    }
}

fn with_trouble(builder: Builder) -> Builder {
    builder.service(|_| Trouble)
}

fn findings(node: &Node) -> Vec<String> {
    let findings = node.health().findings.into_iter();
    findings
        .map(|it| format!("{} {}", it.code, Vec::from_iter(it.parameters.into_values()).join(" ")))
        .collect()
}

#[test]
fn sends_that_take_all_slots_are_a_finding_and_block_no_other_command() {
    run(1, async |host| {
        let app = TestApp::start_with(&host, NO_SAGA, with_trouble).await;
        app.transact(|tx| (0..600).for_each(|_| _ = tx.send(Hang {}))).await.expect("sent");
        app.pass(SECOND).await;
        app.transact(|tx| (0..100).for_each(|_| _ = tx.send(tell("a")))).await.expect("sent");
        app.pass(MINUTE).await;
        assert_eq!(app.partner.calls().len(), 100);
        assert_eq!(findings(app.node()), ["work-stalled send hang"]);
    });
}

#[test]
fn sagas_that_take_all_slots_block_no_other_command() {
    run(1, async |host| {
        let function = function!(|saga, _, _| saga.send(Hang {}).await);
        let app = TestApp::start_with(&host, function, |builder| {
            let mut limits = Limits::default();
            limits.sagas_running = 2;
            with_trouble(builder).limits(limits)
        })
        .await;
        join_all((0..5).map(|number| app.node().send(Flow { number }).deadline(SECOND))).await;
        assert_eq!(app.node().send(OtherFlow {}).await, ok("other"));
        app.pass(MINUTE).await;
        assert_eq!(findings(app.node()), ["work-stalled saga flow"]);
    });
}

#[test]
fn steps_that_wait_for_a_retry_leave_their_slots_to_others() {
    run(1, async |host| {
        let function = function!(|saga, partner, _| {
            let text = |line| if line < 256 { "down" } else { "up" };
            join_all((0..260_u32).map(|line| saga.send(tell(text(line))))).await;
            partner.call("end").await
        });
        let app = TestApp::start(&host, function).await;
        app.partner.fail_only(&["down"]);
        app.begin().await;
        assert_eq!(app.partner.calls().iter().filter(|text| *text == "up").count(), 4);
    });
}

#[test]
fn the_time_of_a_step_does_not_run_while_it_waits_for_its_turn() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            let calls = (0..260).map(|_| saga.send(tell("slow")).within(7 * SECOND));
            let commands = (0..3).map(|_| saga.send(note("slow")).within(7 * SECOND));
            let results = [join_all(calls).await, join_all(commands).await].concat();
            Ok(results.iter().filter(|result| result.is_ok()).count().to_string())
        });
        assert_eq!(TestApp::start(&host, function).await.answer().await, ok("263"));
    });
}

#[test]
fn the_function_gets_a_fault_that_no_retry_can_change() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            let call = || async { Err(Fault::invalid("no such street").into()) };
            let results = [
                saga.send(Transact {}).await,
                saga.send(Fail("stream-ended".into())).await,
                saga.run("call", call).await,
            ];
            Ok(results.map(|result| code(&result).map_or("", FaultCode::as_str)).join(" "))
        });
        let app = TestApp::start_with(&host, function, with_trouble).await;
        app.partner.set_transaction(|_| Err(Fault::new(FaultCode::PersonErased, "erased").into()));
        assert_eq!(app.answer().await, ok("person-erased stream-ended invalid-message"));
    });
}

#[test]
fn such_a_fault_makes_a_compensation_stuck_and_a_send_a_dead_letter_at_once() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            saga.send(note("a")).compensate(Fail("denied".into())).await?;
            REFUSED
        });
        let app = TestApp::start_with(&host, function, with_trouble).await;
        assert_eq!(app.answer().await, REFUSED);
        let sent = app.transact(|tx| {
            tx.send(Fail("person-erased".into())).named("permanent");
            tx.send(Fail("internal".into())).named("transient");
        });
        sent.await.expect("sent");
        app.pass(SECOND).await;
        let state = app.saga().status().await.expect("it exists").summary.state;
        assert_eq!(state, SagaState::Stuck);
        let dead = app.node().letters().all().await.expect("listed");
        assert_eq!(
            Vec::from_iter(dead.iter().map(|it| (&*it.id, it.attempts))),
            [("send:permanent", 1)]
        );
    });
}

/// Kills the process until `attempts` stops growing, while the attempt is running. Returns the last node.
async fn crash_repeatedly(app: &TestApp, mut node: Node, attempts: &AtomicUsize) -> Node {
    for crashes in 1..10 {
        app.pass(SECOND).await;
        if attempts.load(Relaxed) < crashes {
            return node;
        }
        app.host.crash().await;
        drop(node);
        node = app.builder().data_dir("/data").start().await.expect("it starts");
    }
    panic!("each start has attempted the job");
}

#[test]
fn a_saga_that_runs_at_each_crash_is_paused_until_an_operator_acts() {
    static ATTEMPTS: AtomicUsize = AtomicUsize::new(0);
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            let call = || async {
                ATTEMPTS.fetch_add(1, Relaxed);
                pending::<Reply>().await
            };
            saga.run("render", call).await.or(ok("skipped"))
        });
        let app = TestApp::start(&host, function).await;
        let node = app.builder().data_dir("/data").start().await.expect("it starts");
        let _ = node.send(Flow { number: 0 }).key("k").deadline(SECOND).await;
        let node = crash_repeatedly(&app, node, &ATTEMPTS).await;
        let summary = node.saga::<Flow>("k").status().await.expect("it exists").summary;
        assert!(summary.reason.is_some_and(|reason| reason.contains("the process has ended")));
        node.saga::<Flow>("k").skip().await.expect("it is paused");
        assert_eq!(node.send(Flow { number: 0 }).key("k").await, ok("skipped"));
    });
}

/// Counts its attempts, none of which ends.
struct Renderer(&'static AtomicUsize);

#[service]
impl Renderer {
    async fn render(&self, _cmd: Hang) -> Reply {
        self.0.fetch_add(1, Relaxed);
        pending().await
    }
}

#[test]
fn a_send_that_runs_at_each_crash_becomes_a_dead_letter() {
    static ATTEMPTS: AtomicUsize = AtomicUsize::new(0);
    run(1, async |host| {
        let app =
            TestApp::start_with(&host, NO_SAGA, |it| it.service(|_| Renderer(&ATTEMPTS))).await;
        let node = app.builder().data_dir("/data").start().await.expect("it starts");
        app.partner.set_transaction(|tx| {
            tx.send(Hang {});
            ok("")
        });
        node.send(Transact {}).await.expect("sent");
        let node = crash_repeatedly(&app, node, &ATTEMPTS).await;
        assert_eq!(node.letters().all().await.expect("listed").len(), 1);
    });
}

#[test]
fn a_step_that_was_queued_at_a_restart_has_all_its_time() {
    let calls = function!(|saga, _, _| {
        let results = join_all((0..260).map(|_| saga.send(tell("slow")).within(7 * SECOND))).await;
        results.into_iter().last().expect("a result")
    });
    let commands = function!(|saga, _, _| {
        let results = join_all((0..3).map(|_| saga.send(note("slow")).within(7 * SECOND))).await;
        results.into_iter().last().expect("a result")
    });
    for function in [calls, commands] {
        run(1, async |host| {
            let mut app = TestApp::start(&host, function).await;
            app.dir = Some("/data");
            app.restart().await;
            app.begin().await;
            app.power_cut().await;
            app.pass(MINUTE).await;
            app.restart().await;
            let answer = app.answer().await;
            assert!(answer.is_ok(), "{answer:?}");
        });
    }
}

#[test]
fn a_schedule_whose_occurrence_ends_the_process_waits_for_an_operator() {
    static ATTEMPTS: AtomicUsize = AtomicUsize::new(0);
    run(1, async |host| {
        let configure = |it: Builder| {
            it.service(|_| Renderer(&ATTEMPTS)).schedule("often", "* * * * * *", || Hang {})
        };
        let mut app = TestApp::start(&host, NO_SAGA).await;
        app.configure = configure;
        let node = app.builder().data_dir("/data").start().await.expect("it starts");
        app.pass(SECOND).await;
        let node = crash_repeatedly(&app, node, &ATTEMPTS).await;
        let attempts = ATTEMPTS.load(Relaxed);
        app.pass(2 * MINUTE).await;
        assert!(findings(&node).contains(&"schedule-overdue often".to_owned()));
        let dead = node.letters().all().await.expect("listed");
        assert_eq!((ATTEMPTS.load(Relaxed), dead.len()), (attempts, 1));
        node.letters().discard(&dead[0].id).await.expect("discarded");
        app.pass(SECOND).await;
        assert_eq!(ATTEMPTS.load(Relaxed), attempts + 1);
    });
}

#[test]
fn a_step_that_makes_a_send_with_too_long_a_name_is_not_retried() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            ok(code(&saga.send(Transact {}).await).map_or("", FaultCode::as_str))
        });
        let app = TestApp::start(&host, function).await;
        app.partner.set_transaction(|tx| {
            tx.send(tell("a")).named(&"x".repeat(600));
            ok("")
        });
        assert_eq!(app.node().send(Flow { number: 0 }).await, ok("invalid-message"));
    });
}
