//! Which events a saga gets when it waits for them.

mod called_sagas;
mod causes;
mod dropped_children;
mod dropped_events;
mod next_all;
mod passed_causes;
mod postponed;
mod rounds;

use catga_host::Host;
use catga_tests::office::*;

#[test]
fn events_count_from_the_begin_each_once_also_over_runs_and_restarts() {
    run(1, async |host| {
        let function = function!(|saga, _, number| {
            saga.sleep(MINUTE).await;
            let (one, two) = join(saga.next::<Noted>("in"), saga.next::<Noted>("in")).await;
            saga.send(note(&(one?.text + &two?.text))).compensate(note("undo")).await?;
            if number == 1 { ok("done") } else { saga.again(Flow { number: 1 }).await }
        });
        let mut app = TestApp::start(&host, function).await;
        app.publish("in", "before").await;
        app.begin().await;
        for text in ["a", "b", "c"] {
            app.publish("in", text).await;
        }
        app.pass(5 * MINUTE).await;
        app.restart().await;
        app.publish("other", "x").await;
        app.publish("in", "d").await;
        assert_eq!(app.answer().await, ok("done"));
        assert_eq!(app.notes().await, ["ab", "cd"]);
    });
}

#[test]
fn an_event_beats_a_timer_and_leaves_nothing_on_the_agenda() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            match select(saga.next::<Noted>("in"), saga.sleep(HOUR)).await {
                Either::Left((event, _)) => Ok(event?.text),
                Either::Right(_) => REFUSED,
            }
        });
        let app = TestApp::start(&host, function).await;
        app.begin().await;
        app.publish("in", "paid").await;
        assert_eq!(app.answer().await, ok("paid"));
        assert!(host.now() < 2 * SECOND);
        assert_eq!(app.node().send(Flow { number: 0 }).deadline(2 * HOUR).await, REFUSED);
        app.publish("in", "late").await;
        app.pass(11 * MINUTE).await;
        let position = app.node().position();
        app.pass(2 * HOUR).await;
        assert_eq!(app.node().position(), position);
    });
}

#[test]
fn a_saga_that_a_send_begins_gets_the_events_of_the_same_effect() {
    run(1, async |host| {
        let function =
            function!(|saga, _, _| saga.send(note(&saga.next::<Noted>("in").await?.text)).await);
        let app = TestApp::start(&host, function).await;
        let sent = app.transact(|tx| {
            tx.append(noted("in", "early"));
            tx.send(Flow { number: 0 });
        });
        sent.await.expect("sent");
        app.pass(SECOND).await;
        assert_eq!(app.notes().await, ["early"]);
    });
}

#[test]
fn the_loser_of_a_select_uses_up_no_event_and_gets_one_when_it_is_awaited() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            let first = select(saga.next::<Noted>("in"), saga.sleep(MINUTE)).await;
            let Either::Right((_, loser)) = first else { return REFUSED };
            saga.send(tell("slow reminder")).await?;
            Ok(saga.next::<Noted>("in").await?.text + &loser.await?.text)
        });
        let app = TestApp::start(&host, function).await;
        app.begin().await;
        app.pass(MINUTE).await;
        join(app.publish("in", "a"), app.publish("in", "b")).await;
        assert_eq!(app.answer().await, ok("ab"));
    });
}

#[test]
fn an_event_beats_a_later_timeout_although_its_wake_up_is_held_up() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            let paid = saga.next::<Noted>("in").within(4 * SECOND);
            Ok(join(paid, saga.send(tell("slow"))).await.0?.text)
        });
        let app = TestApp::start_with(&host, function, |builder| {
            let mut limits = catga::Limits::default();
            limits.sagas_running = 1;
            builder.limits(limits)
        })
        .await;
        app.begin().await;
        app.node()
            .send(Flow { number: 1 })
            .deadline(SECOND)
            .await
            .expect_err("it waits for a worker");
        app.publish("in", "paid").await;
        assert_eq!(app.answer().await, ok("paid"));
    });
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "renamed", stream = Book, key = book, past = Former)]
struct Renamed {
    book: String,
    text: String,
}

#[derive(catga::Past, Deserialize)]
#[past(name = "noted")]
struct Former {
    book: String,
    text: String,
}

impl From<Former> for Renamed {
    fn from(Former { book, text }: Former) -> Self {
        Self { book, text }
    }
}

#[test]
fn a_renamed_event_is_not_delivered_again() {
    run(1, async |host| {
        let function = function!(|saga, _, number| {
            saga.next::<Noted>("in").await?;
            saga.next::<Noted>("in").await?;
            saga.again(Flow { number }).await
        });
        let mut app = TestApp::start(&host, function).await;
        app.begin().await;
        join_all(["a", "b", "c"].map(|text| app.publish("in", text))).await;
        app.pass(SECOND).await;
        let function = function!(|saga, _, _| {
            Ok(saga.next::<Renamed>("in").await?.text + &saga.next::<Renamed>("in").await?.text)
        });
        app.release(function).await;
        app.node()
            .publish(Renamed { book: "in".into(), text: "d".into() })
            .await
            .expect("published");
        assert_eq!(app.answer().await, ok("cd"));
    });
}

#[test]
fn a_timer_comes_before_the_events_that_were_recorded_after_its_time() {
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            let (mut close, mut bids) = (saga.sleep(MINUTE), String::new());
            while let Either::Right((bid, _)) = select(&mut close, saga.next::<Noted>("in")).await {
                bids += &bid?.text;
                saga.sleep(10 * MINUTE).await;
            }
            Ok(bids)
        });
        let app = TestApp::start(&host, function).await;
        app.begin().await;
        for bid in ["a", "b", "late"] {
            app.publish("in", bid).await;
            app.pass(40 * SECOND).await;
        }
        assert_eq!(app.answer().await, ok("ab"));
    });
}
