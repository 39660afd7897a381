//! A release that changes the aggregate, the key or the tags of an event is reported to those who miss the old events.

use catga_tests::office::*;

/// The event `noted` of another release, with its aggregate.
macro_rules! release {
    ($event:ident, $aggregate:ident, $category:literal, $($options:tt)*) => {
        #[derive(Event, Serialize, Deserialize)]
        #[event(name = "noted", stream = $aggregate, $($options)*)]
        struct $event {
            book: String,
            text: String,
            #[serde(default)]
            shelf: u32,
        }

        #[derive(Clone, Default)]
        struct $aggregate;

        #[aggregate(name = $category)]
        impl $aggregate {
            fn noted(&mut self, _event: &$event) {}
        }
    };
}

release!(Renamed, Diary, "diary", key = book);
release!(Moved, Album, "album", key = book, past_stream = "book");
release!(Rekeyed, ByText, "book", key = text);
release!(Tagged, WithTags, "book", key = book, tag = text, tag = shelf);

#[derive(Command, Serialize, Deserialize)]
#[command(name = "load")]
struct Load(String, String);

struct Loading;

#[service]
impl Loading {
    async fn load(&self, cmd: Load, tx: &mut Tx) -> Answer<()> {
        match &*cmd.0 {
            "diary" => _ = tx.load::<Diary>(&cmd.1).await?,
            "album" => _ = tx.load::<Album>(&cmd.1).await?,
            "by text" => _ = tx.load::<ByText>(&cmd.1).await?,
            "end" => {
                let mut book = tx.load::<Book>(&cmd.1).await?.expect("it exists");
                book.end(Noted { book: cmd.1, text: String::new() });
            }
            _ => _ = tx.load::<Book>(&cmd.1).await?,
        }
        Ok(())
    }
}

/// Runs `test` with the saga `new`, after `old` has begun and the books `a` and `b` have got a note.
fn after_release(old: Function, new: Function, test: impl AsyncFn(&TestApp)) {
    run(1, async |host| {
        let mut app = TestApp::start_with(&host, old, |it| it.service(|_| Loading)).await;
        app.publish("before", "zero").await;
        app.begin().await;
        app.publish("a", "one").await;
        app.publish("b", "two").await;
        app.release(new).await;
        test(&app).await;
    });
}

/// A saga that sleeps, and then waits for an event.
macro_rules! waiting {
    ($event:ident, $key:literal) => {
        function!(|saga, _, _| {
            saga.sleep(MINUTE).await;
            Ok(saga.next::<$event>($key).await?.book)
        })
    };
}

fn after_restart(test: impl AsyncFn(&TestApp)) {
    after_release(waiting!(Noted, "a"), waiting!(Noted, "a"), test);
}

fn codes(app: &TestApp) -> Vec<&'static str> {
    app.node().health().findings.iter().map(|it| it.code).collect()
}

async fn load(app: &TestApp, aggregate: &str, key: &str) -> Vec<&'static str> {
    app.node().send(Load(aggregate.into(), key.into())).await.expect("loaded");
    codes(app)
}

#[test]
fn a_load_that_misses_events_is_reported_unless_their_stream_is_loaded_too() {
    for aggregate in ["diary", "album"] {
        after_restart(async |app| {
            assert_eq!(load(app, aggregate, "new").await, [""; 0]);
            assert_eq!(load(app, aggregate, "b").await, ["events-moved"]);
            assert_eq!(load(app, "book", "b").await, [""; 0]);
        });
    }
}

#[test]
fn a_load_by_another_key_is_reported() {
    after_restart(async |app| assert_eq!(load(app, "by text", "two").await, ["events-moved"]));
}

#[test]
fn a_load_by_another_key_is_reported_also_if_the_oldest_stream_has_ended() {
    run(1, async |host| {
        let saga = waiting!(Noted, "a");
        let mut app = TestApp::start_with(&host, saga, |it| it.service(|_| Loading)).await;
        app.publish("a", "one").await;
        app.publish("b", "two").await;
        load(&app, "end", "a").await;
        app.release(saga).await;
        assert_eq!(load(&app, "by text", "two").await, ["events-moved"]);
    });
}

#[test]
fn ended_streams_do_not_hide_an_open_one_between_them() {
    run(1, async |host| {
        let saga = waiting!(Noted, "a");
        let mut app = TestApp::start_with(&host, saga, |it| it.service(|_| Loading)).await;
        for (book, notes) in [("a", 300), ("b", 1), ("c", 300), ("d", 300)] {
            let fill = move |tx: &mut Tx| (0..notes).for_each(|_| tx.append(noted(book, "one")));
            app.transact(fill).await.expect("noted");
        }
        for (ended, found) in [(&["a", "c", "d"][..], &["events-moved"][..]), (&["b"], &[])] {
            for book in ended {
                load(&app, "end", book).await;
            }
            app.release(saga).await;
            assert_eq!(load(&app, "by text", "one").await, found);
        }
    });
}

/// Runs `test` with the saga `new`. Only one note, amid many, has another text than its book.
fn after_late_difference(new: Function, test: impl AsyncFn(&TestApp)) {
    run(1, async |host| {
        let old = waiting!(Noted, "a");
        let mut app = TestApp::start_with(&host, old, |it| it.service(|_| Loading)).await;
        app.begin().await;
        for index in 0..600 {
            app.publish("b", if index == 300 { "one" } else { "b" }).await;
        }
        app.release(new).await;
        test(&app).await;
    });
}

#[test]
fn a_late_difference_is_reported_to_a_load() {
    after_late_difference(waiting!(Noted, "a"), async |app| {
        assert_eq!(load(app, "by text", "one").await, ["events-moved"]);
    });
}

#[test]
fn a_late_difference_is_reported_to_a_wait() {
    after_late_difference(waiting!(Rekeyed, "one"), async |app| {
        app.pass(2 * MINUTE).await;
        assert_eq!(codes(app), ["events-moved"]);
    });
}

#[test]
fn a_late_difference_is_reported_to_a_read_by_tag() {
    after_late_difference(waiting!(Noted, "a"), async |app| {
        app.node()
            .events()
            .of::<Tagged>()
            .tag(Tag::new("text", "one"))
            .page(9)
            .await
            .expect("read");
        assert_eq!(codes(app), ["events-untagged"]);
    });
}

#[test]
fn a_wait_that_misses_an_event_is_reported() {
    for (new, found) in [
        (waiting!(Moved, "a"), &["events-moved"][..]),
        (waiting!(Renamed, "a"), &["events-moved"]),
        (waiting!(Rekeyed, "one"), &["events-moved"]),
        (waiting!(Moved, "before"), &[]),
        (waiting!(Noted, "a"), &[]),
    ] {
        after_release(waiting!(Noted, "a"), new, async |app| {
            app.pass(2 * MINUTE).await;
            assert_eq!(codes(app), found);
        });
    }
}

#[test]
fn a_read_by_a_tag_that_old_events_lack_is_reported() {
    after_restart(async |app| {
        let (all, text) = (app.node().events().of::<Tagged>(), Tag::new("text", "two"));
        all.clone().tag(Tag::new("shelf", &7)).page(9).await.expect("read");
        all.clone().tag(text.clone()).after(app.node().position()).page(9).await.expect("read");
        assert_eq!(codes(app), [""; 0]);
        all.tag(text).page(9).await.expect("read");
        assert_eq!(codes(app), ["events-untagged"]);
    });
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "noted", stream = Book, key = book)]
struct Reworded {
    book: String,
    words: Option<String>,
}

#[test]
fn a_renamed_field_of_an_event_that_only_a_saga_reads_is_reported() {
    after_release(waiting!(Noted, "a"), waiting!(Reworded, "a"), async |app| {
        app.pass(2 * MINUTE).await;
        assert_eq!(codes(app), ["event-in-doubt"]);
    });
}

#[test]
fn a_renamed_field_of_a_recorded_result_is_reported() {
    macro_rules! quoting {
        ($event:ident) => {
            function!(|saga, _, _| {
                let json = r#"{"book": "a", "text": "one"}"#;
                let quote = async || Ok(serde_json::from_str(json).expect("JSON"));
                let _quote: Answer<$event> = saga.run("quote", quote).await;
                saga.next::<$event>("a").await?;
                saga.sleep(HOUR).await;
                ok("")
            })
        };
    }
    run(1, async |host| {
        let mut app = TestApp::start(&host, quoting!(Noted)).await;
        app.begin().await;
        app.publish("a", "one").await;
        app.pass(SECOND).await;
        app.release(quoting!(Reworded)).await;
        assert_eq!(codes(&app), ["field-in-doubt"; 2]);
    });
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "written", stream = Book, key = book)]
struct Written {
    book: String,
    text: String,
}

#[test]
fn an_event_that_is_renamed_between_two_waits_pauses_and_an_added_wait_does_not() {
    macro_rules! awaiting {
        ($($event:ident),*) => {
            function!(|saga, _, _| Ok([$(saga.next::<$event>("a").await?.text),*].concat()))
        };
    }
    let added = function!(|saga, _, _| {
        let written = saga.next::<Written>("a").added().await?.text;
        Ok(written + &saga.next::<Noted>("a").await?.text)
    });
    for (new, pauses, answer) in [(awaiting!(Written, Written), true, "bc"), (added, false, "ba")] {
        run(1, async |host| {
            let mut app = TestApp::start(&host, awaiting!(Noted, Noted)).await;
            app.begin().await;
            app.publish("a", "a").await;
            app.pass(SECOND).await;
            app.release(new).await;
            if pauses {
                app.assert_blocked(SagaState::Paused, "the recorded event `noted`").await;
                app.saga().accept().await.expect_err("no type reads the event");
                app.saga().skip().await.expect("paused");
            }
            for text in ["b", "c"] {
                let event = Written { book: "a".into(), text: text.into() };
                app.node().publish(event).await.expect("published");
            }
            assert_eq!(app.answer().await, ok(answer));
        });
    }
}

#[test]
fn an_added_wait_with_further_steps_is_no_renamed_event() {
    let old = function!(|saga, _, _| {
        Ok(saga.next::<Noted>("a").await?.text + &saga.next::<Noted>("b").await?.text)
    });
    let new = function!(|saga, _, _| {
        let written = saga.next::<Written>("a").added().await?.text;
        saga.run("mail", || async { Answer::<(), Refused>::Ok(()) }).await?;
        let written = written + &saga.next::<Written>("a").added().await?.text;
        Ok(written + &saga.next::<Noted>("a").await?.text + &saga.next::<Noted>("b").await?.text)
    });
    run(1, async |host| {
        let mut app = TestApp::start(&host, old).await;
        app.begin().await;
        app.publish("a", "c").await;
        app.pass(SECOND).await;
        app.release(new).await;
        for text in ["a", "b"] {
            let event = Written { book: "a".into(), text: text.into() };
            app.node().publish(event).await.expect("published");
        }
        app.publish("b", "d").await;
        assert_eq!(app.answer().await, ok("abcd"));
    });
}
