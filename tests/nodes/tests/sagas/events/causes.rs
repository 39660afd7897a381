//! Which events a saga gets that an event, a send or another saga has caused, and what its waits cost.

use catga_tests::office::*;

/// Begins the saga, and sends itself again `repeats` times.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "relay")]
struct Relay {
    repeats: u32,
}

/// A saga that sends a [`Relay`] after a minute.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "relay.later")]
struct RelayLater {}

/// Begins the saga for one instalment.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "bill")]
struct Bill {
    number: u64,
}

/// A saga that sends a [`Bill`] each minute, three times.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "bill.all")]
struct BillAll {}

struct Starter;

#[service]
impl Starter {
    async fn relay(&self, cmd: Relay, tx: &mut Tx) -> Answer<()> {
        tx.send(Flow { number: 1 });
        if let Some(repeats) = cmd.repeats.checked_sub(1) {
            tx.send(Relay { repeats }).after(MINUTE);
        }
        Ok(())
    }

    async fn relay_later(&self, _cmd: RelayLater, saga: &Saga) -> Answer<()> {
        saga.sleep(MINUTE).await;
        saga.send(Relay { repeats: 0 }).await
    }

    async fn bill(&self, cmd: Bill, tx: &mut Tx) -> Answer<()> {
        tx.send(Flow { number: cmd.number });
        Ok(())
    }

    async fn bill_all(&self, _cmd: BillAll, saga: &Saga) -> Answer<()> {
        for number in 0..3 {
            saga.send(Bill { number }).await?;
            saga.sleep(MINUTE).await;
        }
        Ok(())
    }

    #[subscriber(name = "starter", each = "cluster", from = "start")]
    async fn start(&self, event: &Noted, tx: &mut Tx) -> Result<(), Fault> {
        if event.text == "placed" {
            tx.send(Flow { number: 1 });
        }
        Ok(())
    }
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "confirm")]
struct Confirm {}

/// Stamps each order, and then notes in another book that it is placed.
struct Clerks;

#[service]
impl Clerks {
    #[subscriber(name = "acceptor", each = "cluster", from = "start")]
    async fn accept(&self, event: &Noted, tx: &mut Tx) -> Result<(), Fault> {
        if event.text == "ordered" {
            tx.append(Stamped { book: event.book.clone() });
        }
        Ok(())
    }

    #[subscriber(name = "placer", each = "cluster", from = "start")]
    async fn place(&self, _event: &Stamped, tx: &mut Tx) -> Result<(), Fault> {
        tx.send(Confirm {});
        Ok(())
    }

    async fn confirm(&self, _cmd: Confirm, tx: &mut Tx) -> Answer<()> {
        tx.append(noted("out", "placed"));
        Ok(())
    }
}

fn with_starter(builder: catga::Builder) -> catga::Builder {
    builder.service(|_| Starter)
}

async fn note_next(saga: &Saga, book: &str) -> Reply {
    saga.send(note(&saga.next::<Noted>(book).await?.text)).await
}

#[test]
fn a_saga_that_a_subscriber_begins_gets_the_events_after_the_delivered_one() {
    run(1, async |host| {
        let function = function!(|saga, _, _| note_next(saga, "in").await);
        let app = TestApp::start_with(&host, function, with_starter).await;
        let texts = ["before", "placed", "paid"];
        let sent =
            app.transact(move |tx| texts.iter().for_each(|text| tx.append(noted("in", text))));
        sent.await.expect("recorded");
        app.pass(SECOND).await;
        assert_eq!(app.notes().await, ["paid"]);
    });
}

#[test]
fn a_saga_at_the_end_of_a_chain_of_subscribers_gets_the_events_after_the_first_one() {
    run(1, async |host| {
        let function =
            function!(|saga, _, _| join(note_next(saga, "in"), note_next(saga, "out")).await.0);
        let app =
            TestApp::start_with(&host, function, |it| with_starter(it).service(|_| Clerks)).await;
        let texts = ["before", "ordered", "paid"];
        let sent =
            app.transact(move |tx| texts.iter().for_each(|text| tx.append(noted("in", text))));
        sent.await.expect("recorded");
        app.pass(SECOND).await;
        app.publish("out", "shipped").await;
        app.pass(SECOND).await;
        assert_eq!(app.notes().await, ["paid", "shipped"]);
    });
}

#[test]
fn a_saga_that_the_handler_of_a_send_begins_counts_from_that_send_unless_it_repeats() {
    run(1, async |host| {
        let function = function!(|saga, _, _| note_next(saga, "in").await);
        let app = TestApp::start_with(&host, function, with_starter).await;
        app.transact(|tx| _ = tx.send(Relay { repeats: 2 }).after(MINUTE)).await.expect("sent");
        app.publish("in", "early").await;
        app.pass(5 * MINUTE).await;
        app.publish("in", "late").await;
        app.pass(SECOND).await;
        assert_eq!(app.notes().await, ["early", "late", "late"]);
    });
}

#[test]
fn a_saga_that_the_handler_of_a_step_begins_counts_from_the_saga_of_the_step() {
    run(1, async |host| {
        let function = function!(|saga, _, _| note_next(saga, "in").await);
        let app = TestApp::start_with(&host, function, with_starter).await;
        app.node().send(RelayLater {}).deadline(SECOND).await.expect_err("it sleeps");
        app.publish("in", "early").await;
        app.pass(2 * MINUTE).await;
        assert_eq!(app.notes().await, ["early"]);
    });
}

#[test]
fn the_sagas_of_later_instalments_do_not_get_the_first_payment() {
    for is_saga in [true, false] {
        run(1, async |host| {
            let function = function!(|saga, _, _| note_next(saga, "in").await);
            let app = TestApp::start_with(&host, function, with_starter).await;
            if is_saga {
                app.node().send(BillAll {}).deadline(SECOND).await.expect_err("it sleeps");
            } else {
                let sent = app.transact(|tx| {
                    for number in 0..3 {
                        tx.send(Bill { number }).after(MINUTE * number as u32);
                    }
                });
                sent.await.expect("sent");
            }
            app.pass(SECOND).await;
            for payment in ["first", "second", "third"] {
                app.publish("in", payment).await;
                app.pass(MINUTE).await;
            }
            assert_eq!(app.notes().await, ["first", "second", "third"], "{is_saga}");
        });
    }
}

#[test]
fn later_rounds_get_the_early_events_that_no_other_round_has_got() {
    let own = function!(|saga, _, number| note_next(saga, &number.to_string()).await);
    let shared = function!(|saga, _, _| note_next(saga, "0").await);
    let cases = [(own, true), (own, false), (shared, true), (shared, false)];
    let notes = cases.map(|(function, is_saga)| {
        run(1, async |host| {
            let mut app = TestApp::start_with(&host, function, with_starter).await;
            app.publish("1", "before").await;
            if is_saga {
                app.node().send(BillAll {}).deadline(SECOND).await.expect_err("it sleeps");
            } else {
                let sent = app.transact(|tx| {
                    (0..3).for_each(|number| {
                        _ = tx.send(Bill { number }).after(MINUTE * number as u32)
                    });
                });
                sent.await.expect("sent");
            }
            let paid = [("0", "a"), ("1", "b"), ("2", "c"), ("0", "d")];
            let sent =
                app.transact(move |tx| paid.iter().for_each(|it| tx.append(noted(it.0, it.1))));
            sent.await.expect("recorded");
            app.pass(SECOND).await;
            app.restart().await;
            app.pass(3 * MINUTE).await;
            assert_eq!(app.node().health().degraded, [""; 0]);
            app.notes().await.concat()
        })
    });
    assert_eq!(notes, ["abc", "abc", "ad", "ad"]);
}

#[test]
fn a_round_that_loses_its_event_to_a_later_one_pauses() {
    for (restarts, is_accepted) in [(false, false), (true, true)] {
        run(1, async |host| {
            let function = function!(|saga, _, number| {
                saga.sleep(if number == 0 { 3 * MINUTE } else { SECOND }).await;
                note_next(saga, "in").await
            });
            let mut app = TestApp::start_with(&host, function, with_starter).await;
            app.node().send(BillAll {}).deadline(SECOND).await.expect_err("it sleeps");
            app.publish("in", "paid").await;
            app.pass(150 * SECOND).await;
            assert_eq!(app.notes().await, ["paid"]);
            if restarts {
                app.restart().await;
            }
            app.pass(2 * MINUTE).await;
            assert_eq!(app.notes().await, ["paid"]);

            let page = app.node().sagas().list(Some(SagaState::Paused), "", 1).await;
            let paused = page.expect("listed").items.pop().expect("it is paused");
            assert!(paused.reason.as_ref().is_some_and(|it| it.contains("asked for it first")));
            let owner = paused.principal.as_deref();
            let saga = app.node().sagas().get(&paused.command, &paused.key, owner);
            if is_accepted { saga.accept().await } else { saga.skip().await }.expect("paused");
            app.pass(SECOND).await;
            assert_eq!(app.notes().await.len(), 1 + usize::from(is_accepted));
            let state = saga.status().await.expect("it exists").summary.state;
            assert_eq!(state, if is_accepted { SagaState::Ended } else { SagaState::Waiting });
        });
    }
}

#[test]
fn a_child_gets_the_early_events_that_its_parent_and_earlier_children_have_not_got() {
    run(1, async |host| {
        let function = function!(|saga, _, number| {
            match number {
                0 => {
                    saga.sleep(MINUTE).await;
                    let mut texts = saga.next::<Noted>("in").await?.text;
                    for number in [1, 2, 1] {
                        texts += &saga.send(Flow { number }).await?;
                    }
                    Ok(texts + &saga.next::<Noted>("in").await?.text)
                }
                1 => Ok(saga.next::<Noted>("in").await?.text),
                _ => saga.send(Flow { number: 1 }).await,
            }
        });
        let mut app = TestApp::start(&host, function).await;
        app.publish("in", "before").await;
        app.begin().await;
        for text in ["a", "b", "c", "d"] {
            app.publish("in", text).await;
        }
        app.restart().await;
        assert_eq!(app.answer().await, ok("abcdb"));
        app.reach(SagaState::Ended).await;
    });
}

#[test]
fn children_that_begin_together_get_the_same_event() {
    run(1, async |host| {
        let function = function!(|saga, _, number| {
            saga.sleep(MINUTE * (1 + number as u32)).await;
            if number > 0 {
                return Ok(saga.next::<Noted>("in").await?.text);
            }
            let both = join(saga.send(Flow { number: 1 }), saga.send(Flow { number: 2 })).await;
            Ok(both.0? + &both.1?)
        });
        let app = TestApp::start(&host, function).await;
        app.begin().await;
        app.publish("in", "a").await;
        app.publish("in", "b").await;
        assert_eq!(app.answer().await, ok("aa"));
    });
}

#[test]
fn runs_over_many_streams_record_a_bounded_start_and_get_each_event_once() {
    const BOOKS: u64 = 100;
    run(1, async |host| {
        let function = function!(|saga, _, number| {
            let text = saga.next::<Noted>(&(number % BOOKS).to_string()).await?.text;
            if number == BOOKS { Ok(text) } else { saga.again(Flow { number: number + 1 }).await }
        });
        let mut app = TestApp::start(&host, function).await;
        app.begin().await;
        for book in 0..BOOKS {
            app.publish(&book.to_string(), "first").await;
        }
        app.pass(SECOND).await;
        app.restart().await;
        app.publish("0", "second").await;
        assert_eq!(app.answer().await, ok("second"));
        app.reach(SagaState::Ended).await;
        let stream = catga::aggregates::StreamName::new("catga.saga", &("flow", "k"));
        let page = app.node().events().stream_named(stream).page(1000).await;
        let events = page.expect("readable").events;
        let largest = events.iter().map(|event| event.payload.len()).max();
        assert!(largest.is_some_and(|bytes| bytes < 1000), "{largest:?}");
    });
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "stamped", stream = Book, key = book)]
struct Stamped {
    book: String,
}

#[test]
fn after_a_release_only_the_first_event_of_another_type_wakes_a_saga() {
    let waits = function!(|saga, _, _| Ok(saga.next::<Noted>("in").await?.text));
    let waits_later = function!(|saga, _, _| {
        saga.sleep(HOUR).await;
        Ok(saga.next::<Noted>("in").await?.text)
    });
    for new in [waits, waits_later] {
        run(1, async |host| {
            let mut app = TestApp::start(&host, waits).await;
            app.begin().await;
            app.release(new).await;
            let effects_of_a_stamp = async || {
                let before = app.node().position().offset.0;
                app.node().publish(Stamped { book: "in".into() }).await.expect("published");
                app.pass(SECOND).await;
                app.node().position().offset.0 - before
            };
            assert!(effects_of_a_stamp().await > 1);
            assert_eq!(effects_of_a_stamp().await, 1);
            app.publish("in", "paid").await;
            assert_eq!(app.answer().await, ok("paid"));
        });
    }
}

#[test]
fn each_saga_that_one_transaction_sends_for_another_time_gets_the_same_event() {
    let shared = function!(|saga, _, _| note_next(saga, "0").await);
    let own = function!(|saga, _, number| note_next(saga, &number.to_string()).await);
    let by_child = function!(|saga, _, number| match number {
        2 => note_next(saga, "0").await,
        _ => saga.send(Flow { number: 2 }).await,
    });
    let slow_first = function!(|saga, _, number| {
        saga.sleep(if number == 0 { 2 * MINUTE } else { SECOND }).await;
        note_next(saga, "0").await
    });
    for (function, gap, restarts, expected) in [
        (shared, MINUTE, true, "aa"),
        (by_child, MINUTE, true, "aa"),
        (slow_first, MINUTE, false, "aa"),
        (own, MINUTE, true, "ab"),
        (shared, Duration::ZERO, false, "aa"),
    ] {
        run(1, async |host| {
            let mut app = TestApp::start(&host, function).await;
            let sent = app.transact(move |tx| {
                tx.send(Flow { number: 0 }).after(Duration::ZERO);
                tx.send(Flow { number: 1 }).after(gap);
                tx.append(noted("0", "a"));
                tx.append(noted("1", "b"));
            });
            sent.await.expect("sent");
            app.pass(SECOND).await;
            if restarts {
                app.restart().await;
            }
            app.pass(3 * MINUTE).await;
            assert_eq!(app.notes().await.concat(), expected);
        });
    }
}
