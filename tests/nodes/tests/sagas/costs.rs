//! A wake-up of a long saga costs neither a replay nor a look at each of its waits.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use catga_testkit::disk::{Call, Fault as DiskFault};
use catga_tests::office::*;
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

#[test]
fn a_long_saga_is_not_replayed_for_each_timer() {
    let rounds = function!(|saga, partner, _| {
        partner.call("replay").await?;
        for _ in 0..100 {
            saga.sleep(10 * SECOND).await;
        }
        ok("")
    });
    let parallel = function!(|saga, partner, _| {
        partner.call("replay").await?;
        join_all((1..=100).map(|round| saga.sleep(round * 10 * SECOND))).await;
        ok("")
    });
    for (function, replays_max) in [(rounds, 35), (parallel, 3)] {
        run(1, async |host| {
            let app = TestApp::start(&host, function).await;
            assert_eq!(app.answer().await, ok(""));
            assert!(app.partner.calls().len() <= replays_max, "{}", app.partner.calls().len());
        });
    }
}

#[test]
fn an_event_wakes_only_its_own_wait_among_many() {
    static POLLS: AtomicUsize = AtomicUsize::new(0);
    const BOOKS: usize = 100;
    run(1, async |host| {
        let function = function!(|saga, _, _| {
            let counted = |book: usize| {
                let mut wait = Box::pin(saga.next::<Noted>(&book.to_string()));
                std::future::poll_fn(move |cx| {
                    POLLS.fetch_add(1, Relaxed);
                    wait.as_mut().poll(cx)
                })
            };
            // The first book has two waits.
            let mut waits: FuturesUnordered<_> =
                (0..=BOOKS).map(|it| counted(it % BOOKS)).collect();
            let mut texts = Vec::new();
            while let Some(noted) = waits.next().await {
                texts.push(noted?.text);
            }
            Ok(texts.join(" "))
        });
        let app = TestApp::start(&host, function).await;
        app.begin().await;
        let books: Vec<_> =
            [0].into_iter().chain((0..BOOKS).rev()).map(|it| it.to_string()).collect();
        for pair in books.chunks(2) {
            for book in pair {
                app.publish(book, book).await;
            }
            app.pass(2 * SECOND).await;
        }
        assert_eq!(app.answer().await, Ok(books.join(" ")));
        assert!(POLLS.load(Relaxed) < 10 * BOOKS, "{POLLS:?}");
    });
}

#[test]
fn many_children_end_one_by_one_and_a_resting_parent_is_cancelled() {
    run(1, async |host| {
        let function = function!(|saga, _, number| {
            if number > 0 {
                saga.sleep(number as u32 * 10 * SECOND).await;
                return ok("");
            }
            let child = |number| saga.send(Flow { number }).compensate(note("undo"));
            join_all((1..=40).map(child)).await;
            ok("")
        });
        let app = TestApp::start(&host, function).await;
        app.begin().await;
        app.pass(104 * SECOND).await;
        app.saga().cancel("too slow").await.expect("open");
        app.reach(SagaState::Ended).await;
        assert_eq!(app.notes().await.len(), 10);
    });
}

/// Its sagas wait for it in a stream of many other events.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "book.shelved", stream = Book, key = book)]
struct Shelved {
    book: String,
}

#[test]
fn sagas_that_one_event_wakes_share_their_search() {
    let reads = |sagas: u64| {
        let reads = Arc::new(AtomicUsize::new(0));
        run(1, async |host| {
            let wait = function!(|saga, partner, _| partner
                .call(&saga.next::<Shelved>("a").await?.book)
                .await);
            let office = Office { partner: Partner::new(&host), function: wait };
            let (partner, builder) = (office.partner.clone(), Catga::builder().host(host.clone()));
            let data = catga_tests::purses::small_segments();
            let node = builder.service(|_| office).data_dir(data).start().await.expect("it starts");
            let begin = |number| node.send(Flow { number }).deadline(SECOND).into_future();
            join_all((0..sagas).map(begin)).await;
            for _ in 0..8000 {
                node.publish(noted("a", "other")).await.expect("published");
            }
            let counted = reads.clone();
            host.disk().fail(DiskFault::of(Call::Read).on(move |_| {
                counted.fetch_add(1, Relaxed);
                false
            }));
            node.publish(Shelved { book: "a".into() }).await.expect("published");
            tokio::time::sleep(10 * SECOND).await;
            assert_eq!(partner.calls().len() as u64, sagas);
        });
        reads.load(Relaxed)
    };
    let (one, many) = (reads(1), reads(50));
    assert!(many < 30 * one, "{one} reads for one saga, and {many} for 50");
}
