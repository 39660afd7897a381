//! No load and no saga goes on without the events that another release has recorded in another stream, or in part.

use catga_tests::office::*;

/// The event `noted` and its aggregate in another release.
macro_rules! release {
    ($name:ident, $category:tt, $text:ident, $($options:tt)*) => {
        mod $name {
            use catga::prelude::*;

            #[derive(Event, Serialize, Deserialize)]
            #[event(name = "noted", stream = Book, $($options)*)]
            pub(super) struct Noted {
                pub(super) book: String,
                #[serde(default)]
                $text: String,
            }

            #[derive(Clone, Default)]
            pub(super) struct Book;

            #[aggregate(name = $category)]
            impl Book {
                fn noted(&mut self, _event: &Noted) {}
            }
        }
    };
}

release!(renamed, "diary", text, key = book);
release!(moved, "album", text, key = book, past_stream = "book");
release!(rekeyed, "book", text, key = text);
release!(both_keys, "book", text, key = text, past_stream = "book");
release!(reworded, "book", words, key = book);

/// Its past schema lacks the text.
mod upcast {
    use catga::prelude::*;

    #[derive(Event, Serialize, Deserialize)]
    #[event(name = "noted", version = 2, stream = Book, key = book, past = NotedV1)]
    pub(super) struct Noted {
        book: String,
    }

    #[derive(catga::Past, Deserialize)]
    #[past(name = "noted", version = 1)]
    pub(super) struct NotedV1 {
        book: String,
    }

    impl From<NotedV1> for Noted {
        fn from(past: NotedV1) -> Self {
            Self { book: past.book }
        }
    }

    #[derive(Clone, Default)]
    pub(super) struct Book;

    #[aggregate(name = "book")]
    impl Book {
        fn noted(&mut self, _event: &Noted) {}
    }
}

#[derive(Command, Serialize, Deserialize)]
#[command(name = "load")]
struct Load(String, String);

struct Loading;

#[service]
impl Loading {
    async fn load(&self, cmd: Load, tx: &mut Tx) -> Answer<()> {
        match &*cmd.0 {
            "renamed" => _ = tx.load::<renamed::Book>(&cmd.1).await?,
            "moved" => _ = tx.load::<moved::Book>(&cmd.1).await?,
            "rekeyed" => _ = tx.load::<rekeyed::Book>(&cmd.1).await?,
            "both keys" => _ = tx.load::<both_keys::Book>(&cmd.1).await?,
            "reworded" => _ = tx.load::<reworded::Book>(&cmd.1).await?,
            "upcast" => _ = tx.load::<upcast::Book>(&cmd.1).await?,
            _ => {
                let mut book = tx.load::<Book>(&cmd.1).await?.expect("it exists");
                book.end(Noted { book: cmd.1, text: String::new() });
            }
        }
        Ok(())
    }
}

/// A saga that sleeps, and then waits for an event.
macro_rules! waiting {
    ($event:ty, $key:literal) => {
        function!(|saga, _, _| {
            saga.sleep(MINUTE).await;
            Ok(saga.next::<$event>($key).await?.book)
        })
    };
}

/// Runs `test` with the saga `new`, after its former release has begun and the books `a` and `b` have got a note. The
/// builder of the new release names no event, so its start passes as that of a rollback does.
fn after_release(new: Function, test: impl AsyncFn(&TestApp)) {
    run(1, async |host| {
        let mut app =
            TestApp::start_with(&host, waiting!(Noted, "a"), |it| it.service(|_| Loading)).await;
        app.publish("before", "zero").await;
        app.publish("ended", "zero").await;
        load(&app, "end", "ended").await.expect("ended");
        app.begin().await;
        app.publish("a", "one").await;
        app.publish("b", "two").await;
        app.release(new).await;
        test(&app).await;
    });
}

async fn load(app: &TestApp, aggregate: &str, key: &str) -> Result<(), String> {
    app.node().send(Load(aggregate.into(), key.into())).await.map_err(|failure| failure.to_string())
}

#[test]
fn a_load_fails_if_its_events_are_in_a_stream_that_has_not_ended() {
    for aggregate in ["renamed", "moved"] {
        after_release(waiting!(Noted, "a"), async |app| {
            assert_eq!(load(app, aggregate, "new").await, Ok(()));
            assert_eq!(load(app, aggregate, "ended").await, Ok(()));
            let why = load(app, aggregate, "b").await.expect_err("it would miss a note");
            assert!(why.contains("are stored in book/b"), "{why}");
        });
    }
}

#[test]
fn a_program_that_declares_the_former_aggregate_loads_both() {
    run(1, async |host| {
        let configure = |builder: catga::Builder| builder.service(|_| Loading).aggregate::<Book>();
        let app = TestApp::start_with(&host, waiting!(Noted, "a"), configure).await;
        app.publish("b", "two").await;
        assert_eq!(load(&app, "moved", "b").await, Ok(()));
    });
}

#[test]
fn a_load_by_another_key_fails_unless_that_is_declared() {
    after_release(waiting!(Noted, "a"), async |app| {
        let why = load(app, "rekeyed", "two").await.expect_err("it would miss a note");
        assert!(why.contains("have the key (book)"), "{why}");
    });
    after_release(waiting!(Noted, "a"), async |app| {
        assert_eq!(load(app, "both keys", "two").await, Ok(()));
    });
}

#[test]
fn a_load_drops_no_value() {
    after_release(waiting!(Noted, "a"), async |app| {
        let why = load(app, "reworded", "b").await.expect_err("it would drop the text");
        assert!(why.contains("has a value in `text`"), "{why}");
    });
    after_release(waiting!(Noted, "a"), async |app| {
        let why = load(app, "upcast", "b").await.expect_err("it would drop the text");
        assert!(why.contains("to its `#[past(name = \"noted\", version = 1)]`"), "{why}");
    });
}

#[test]
fn a_saga_waits_for_a_release_that_reads_its_event_whole() {
    for (new, why) in [
        (waiting!(moved::Noted, "a"), "are stored in book/a"),
        (waiting!(renamed::Noted, "a"), "are stored in book/a"),
        (waiting!(rekeyed::Noted, "one"), "have the key (book)"),
        (waiting!(reworded::Noted, "a"), "has a value in `text`"),
    ] {
        run(1, async |host| {
            let mut app = TestApp::start(&host, waiting!(Noted, "a")).await;
            app.begin().await;
            app.publish("a", "one").await;
            app.release(new).await;
            app.pass(2 * MINUTE).await;
            let status = app.saga().status().await.expect("it exists");
            let shown = format!("{status:?} {:?}", app.node().health().degraded);
            assert!(shown.contains(why), "{shown}");
        });
    }
}

#[test]
fn a_saga_does_not_replay_an_event_in_part() {
    macro_rules! receiving {
        ($event:ty) => {
            function!(|saga, _, _| {
                let book = saga.next::<$event>("a").await?.book;
                saga.sleep(MINUTE).await;
                Ok(book)
            })
        };
    }
    run(1, async |host| {
        let mut app = TestApp::start(&host, receiving!(Noted)).await;
        app.begin().await;
        app.publish("a", "one").await;
        app.pass(SECOND).await;
        app.release(receiving!(reworded::Noted)).await;
        app.assert_blocked(SagaState::Paused, "has a value in `text`").await;
        app.release(receiving!(Noted)).await;
        assert_eq!(app.answer().await, ok("a"));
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
