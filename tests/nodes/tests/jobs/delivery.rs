use catga::Limits;
use catga_tests::office::*;

const NO_SAGA: Function = function!(|_, _, _| REFUSED);

struct Mailer;

#[service]
impl Mailer {
    #[subscriber(name = "mailer", each = "cluster", from = "start")]
    async fn noted(&self, event: &Noted, tx: &mut Tx) -> Result<(), Fault> {
        tx.send(tell(&event.text));
        Ok(())
    }
}

#[test]
fn each_send_runs_once_at_its_time_across_a_power_cut() {
    run(1, async |host| {
        let mut app = TestApp::start(&host, NO_SAGA).await;
        let sent = app.transact(|tx| {
            let date = Timestamp::from_millis(tx.now().as_millis() + 3_600_000);
            tx.send(note("date")).at(date);
            tx.send(note("delay")).after(10 * MINUTE);
            tx.send(note("slow")).at(Timestamp::default());
            tx.send(note("no")).ignore_rejection();
        });
        sent.await.expect("sent");
        app.pass(SECOND).await;
        app.restart().await;
        app.pass(10 * MINUTE - 2 * SECOND).await;
        assert_eq!(app.notes().await, ["slow"]);
        app.pass(3 * SECOND).await;
        assert_eq!(app.notes().await, ["slow", "delay"]);
        app.pass(50 * MINUTE).await;
        assert_eq!(app.notes().await, ["slow", "delay", "date"]);
        assert_eq!(app.node().sends().list("", 10).await.expect("listed").items, []);
    });
}

#[test]
fn a_rejection_sends_nothing_and_a_send_has_the_context_of_its_cause() {
    run(1, async |host| {
        let app = TestApp::start(&host, NO_SAGA).await;
        app.partner.set_transaction(|tx| {
            tx.send(note("a"));
            tx.context().principal.as_deref().map_or(REFUSED, ok)
        });
        assert_eq!(app.node().send(Transact {}).await, REFUSED);
        let report = app.node().send(Transact {}).principal("ann").reported().await.report;
        app.pass(SECOND).await;
        let events = app.node().events().of::<Noted>().page(10).await.expect("read").events;
        let [event] = &events[..] else { panic!("{events:?}") };
        assert_eq!(event.meta.principal.as_deref(), Some("ann"));
        assert_eq!(event.meta.causation, report.map(|report| report.message_id));
    });
}

#[test]
fn a_name_replaces_and_removes_a_send_even_while_its_handler_runs() {
    run(1, async |host| {
        let app = TestApp::start(&host, NO_SAGA).await;
        let sent = app.transact(|tx| {
            tx.send(note("replaced")).after(MINUTE).named(&("remind", 7));
            tx.send(note("slow")).named("running");
        });
        sent.await.expect("sent");
        app.pass(SECOND).await;
        let changed = app.transact(|tx| {
            tx.send(note("new")).after(HOUR).named(&("remind", 7));
            tx.unsend("running");
            tx.unsend("absent");
        });
        changed.await.expect("changed");
        app.pass(2 * MINUTE).await;
        assert_eq!(app.node().sends().get("remind/7").await.expect("it waits").command, "note");
        app.pass(HOUR).await;
        assert_eq!(app.notes().await, ["new"]);
    });
}

#[test]
fn a_send_renews_itself_under_its_name_also_at_the_limit() {
    run(1, async |host| {
        let app = TestApp::start_with(&host, NO_SAGA, |builder| {
            let mut limits = Limits::default();
            limits.sends = 1;
            builder.limits(limits)
        })
        .await;
        let tick = |tx: &mut Tx| {
            tx.append(noted("notes", "tick"));
            tx.send(Transact {}).after(MINUTE).named("tick");
        };
        app.transact(tick).await.expect("sent");
        app.pass(2 * SECOND).await;
        assert_eq!(code(&app.transact(tick).await), Some(FaultCode::Overloaded));
        app.pass(3 * MINUTE + SECOND).await;
        assert_eq!(app.notes().await.len(), 4);
        app.node().sends().discard("tick").await.expect("it waits");
        app.pass(2 * SECOND).await;
        app.transact(tick).await.expect("there is room again");
    });
}

#[test]
fn a_failing_send_becomes_a_dead_letter_that_can_be_retried() {
    run(1, async |host| {
        let app = TestApp::start(&host, NO_SAGA).await;
        app.partner.fail_only(&["a"]);
        let sent = app.transact(|tx| {
            tx.send(note("a")).named("one");
            tx.send(tell("a")).named("two");
        });
        sent.await.expect("sent");
        app.pass(12 * MINUTE).await;
        app.assert_warns("sends that are dead letters: 2, such as one").await;
        let page = app.node().letters().list("", 1).await.expect("listed");
        assert_eq!((&*page.items[0].id, page.next.as_deref()), ("send:one", Some("send:two")));
        app.partner.fail_only(&[]);
        app.node().sends().retry("one").await.expect("a dead letter");
        app.node().sends().discard("two").await.expect("a dead letter");
        app.pass(2 * SECOND).await;
        assert_eq!(app.notes().await, ["a"]);
        assert_eq!(app.node().health().degraded, [""; 0]);
    });
}

#[test]
fn the_log_warns_when_a_send_replaces_a_dead_letter() {
    let log = tempfile::NamedTempFile::new().expect("a file");
    let subscriber = tracing_subscriber::fmt().with_writer(log.reopen().expect("opened")).finish();
    let _default = tracing::subscriber::set_default(subscriber);
    let warnings = || {
        let text = std::fs::read_to_string(log.path()).expect("read");
        text.matches("replaces the dead letter").count()
    };
    run(1, async |host| {
        let app = TestApp::start(&host, NO_SAGA).await;
        app.partner.fail_only(&["a"]);
        let send = || app.transact(|tx| _ = tx.send(note("a")).named("one"));
        send().await.expect("sent");
        send().await.expect("replaced");
        app.pass(12 * MINUTE).await;
        assert_eq!(warnings(), 0);
        send().await.expect("replaced");
        assert_eq!(warnings(), 1);
    });
}

#[test]
fn an_invalid_send_fails_its_transaction() {
    run(1, async |host| {
        let app = TestApp::start(&host, NO_SAGA).await;
        let assert_fails = async |why: &str, stage: fn(&mut Tx)| {
            let error = app.transact(stage).await.expect_err(why).to_string();
            assert!(error.contains(why), "{error}");
        };
        assert_fails("the limit is 100", |tx| _ = tx.send(note("a")).after(Duration::MAX)).await;
        assert_fails("its name is empty", |tx| _ = tx.send(note("a")).named("")).await;
        assert_fails("its handler is no saga", |tx| _ = tx.send(note("a")).key("k")).await;
        assert_fails("its key is blank", |tx| _ = tx.send(Flow { number: 0 }).key(" ")).await;
        assert_fails("513 bytes", |tx| _ = tx.send(Flow { number: 0 }).key("k".repeat(513))).await;
        assert_fails("never run", |tx| _ = tx.send(note("a")).concurrency("a", 0)).await;
        assert_fails("1 to 512 bytes", |tx| _ = tx.send(note("a")).concurrency("", 1)).await;
        assert_fails("`limits.command_bytes`", |tx| _ = tx.send(note(&"a".repeat(2 << 20)))).await;
    });
}

#[test]
fn a_subscriber_sends_and_at_most_256_sends_run_at_once() {
    run(1, async |host| {
        let app = TestApp::start_with(&host, NO_SAGA, |builder| builder.service(|_| Mailer)).await;
        join_all((0..300).map(|_| app.publish("in", "slow"))).await;
        app.pass(4 * SECOND).await;
        assert_eq!(app.partner.calls().len(), 256);
        app.pass(MINUTE).await;
        assert_eq!(app.partner.calls().len(), 300);
    });
}
