//! Eight times the work allocates about eight times the bytes.

use std::sync::Arc;

use catga_fuzz::{CountingAllocator, allocated};
use catga_testkit::VirtualHost;
use catga_tests::office::*;
use catga_tests::purses::{Carried, Filled, Lost, Op, change, with_ledger};
use futures_util::StreamExt;
use futures_util::stream::FuturesUnordered;

#[global_allocator]
static ALLOCATOR: CountingAllocator = CountingAllocator;

const NO_SAGA: Function = function!(|_, _, _| ok(""));

/// Compares the cost of `size` more items of `work` at two sizes, on a node with a disk.
fn assert_linear(size: u64, function: Function, work: impl AsyncFn(&mut TestApp, u64)) {
    // The first start of a process also traces the shapes of its types.
    let [_, one, two, eight] = [size, size, 2 * size, 8 * size].map(|size| {
        let test = async |host| {
            let mut app = TestApp::start(&host, function).await;
            app.dir = Some("/data");
            app.restart().await;
            work(&mut app, size).await;
        };
        allocated(|| run(1, test)).1.total
    });
    let (early, late) = (two - one, (eight - two) / 6);
    assert!(late < early * 3 / 2, "{size} more items cost {early} bytes at first, and then {late}");
}

/// Records the numbers below `size` in one effect, in the books `a` and `b`.
async fn import(app: &TestApp, size: u64) {
    let events =
        move || (0..size).flat_map(|it| ["a", "b"].map(|book| noted(book, &it.to_string())));
    app.transact(move |tx| events().for_each(|event| tx.append(event))).await.expect("recorded");
}

/// Runs `sagas` with the number `size`, and `events` once they wait.
async fn flows(app: &TestApp, (sagas, size): (u64, u64), events: impl Future<Output = ()>) {
    let flow = async |_| app.node().send(Flow { number: size }).deadline(HOUR).await;
    let events = async {
        app.pass(2 * SECOND).await;
        events.await
    };
    let (answers, ()) = join(join_all((0..sagas).map(flow)), events).await;
    answers.into_iter().for_each(|answer| assert_eq!(answer, ok("")));
}

async fn one_by_one(app: &TestApp, size: u64) {
    for number in 0..size {
        app.publish("a", &number.to_string()).await;
        app.pass(SECOND / 10).await;
    }
}

#[test]
fn pages_of_one_effect_in_memory_and_on_disk() {
    assert_linear(70, NO_SAGA, async |app, size| {
        import(app, size).await;
        import(app, 3).await;
        for _ in 0..2 {
            for (books, is_back) in [(1, false), (1, true), (2, false), (2, true)] {
                let mut events = app.node().events().of::<Noted>();
                events = if books == 1 { events.stream::<Book>("b") } else { events };
                events = if is_back { events.backwards() } else { events };
                let (mut versions, mut has_more) = (Vec::new(), true);
                while has_more {
                    let page = events.page(7).await.expect("readable");
                    versions.extend(page.events.iter().map(|event| event.meta.version));
                    (has_more, events) = (page.has_more, events.resume(page.next));
                }
                if is_back {
                    versions.reverse();
                }
                assert!(versions.into_iter().eq((1..=size + 3).flat_map(|it| vec![it; books])));
            }
            app.node().shutdown().await;
            app.restart().await;
        }
    });
}

#[test]
fn live_readers_of_many_streams() {
    assert_linear(20, NO_SAGA, async |app, size| {
        let follow = async |book: u64| {
            let mut live = app.node().events().stream::<Book>(&book.to_string()).live();
            live.next().await.and(live.next().await).expect("open").expect("readable").meta.version
        };
        let mut readers: FuturesUnordered<_> = (0..size).map(follow).collect();
        for book in (0..size).map(|it| it.to_string()) {
            app.publish(&book, "").await;
            assert_eq!(join(readers.next(), app.publish(&book, "")).await.0, Some(2));
        }
    });
}

const PARALLEL_WAITS: Function = function!(|saga, _, size| {
    let events = join_all((0..size).map(|_| saga.next::<Noted>("a"))).await;
    for (number, event) in events.into_iter().enumerate() {
        assert_eq!(event?.text, number.to_string());
    }
    ok("")
});

#[test]
fn waits_of_one_saga_on_one_stream() {
    assert_linear(35, PARALLEL_WAITS, async |app, size| {
        Box::pin(flows(app, (1, size), one_by_one(app, size))).await
    });
}

#[test]
fn waits_for_the_events_of_one_effect() {
    assert_linear(70, PARALLEL_WAITS, async |app, size| {
        flows(app, (1, size), import(app, size)).await
    });
}

#[test]
fn sagas_that_wait_for_the_last_event_of_a_busy_stream() {
    let function = function!(|saga, _, _| {
        saga.next::<Lost>(&1).await?;
        ok("")
    });
    assert_linear(35, function, async |app, size| {
        let events = async {
            app.node().publish(Carried { purse: 1, coins: 0 }).await.expect("published");
            for _ in 0..size {
                app.node().publish(Filled { purse: 1 }).await.expect("published");
            }
            app.node().publish(Lost { purse: 1 }).await.expect("published");
        };
        Box::pin(flows(app, (size, 0), events)).await
    });
}

#[test]
fn children_in_a_row_that_each_get_an_event() {
    let function = function!(|saga, _, size| {
        if size == 0 {
            return Ok(saga.next::<Noted>("a").await?.text);
        }
        for number in 0..size {
            assert_eq!(saga.send(Flow { number: 0 }).await?, number.to_string());
        }
        ok("")
    });
    assert_linear(35, function, async |app, size| {
        Box::pin(flows(app, (1, size), one_by_one(app, size))).await
    });
}

#[test]
fn parallel_steps_that_fail_for_a_while() {
    let function = function!(|saga, _, size| {
        join_all((0..size).map(|_| saga.send(note("down")))).await;
        ok("")
    });
    assert_linear(35, function, async |app, size| {
        app.partner.fail_only(&["down"]);
        flows(app, (1, size), async {
            app.pass(6 * SECOND).await;
            app.partner.fail_only(&[])
        })
        .await
    });
}

#[test]
fn forgetting_in_a_stream_with_many_waits() {
    let function = function!(|saga, _, size| {
        join_all((0..size).map(|_| saga.next::<Filled>(&1).within(3 * MINUTE))).await;
        ok("")
    });
    assert_linear(35, function, async |app, size| {
        app.configure = with_ledger;
        app.restart().await;
        change(app.node(), 1, &[Op::Create, Op::Fill(1), Op::BeginAgain]).await.expect("recorded");
        flows(app, (1, size), async {}).await
    });
}

#[test]
fn parallel_children_that_get_the_same_event() {
    let function = function!(|saga, _, number| {
        if let Some(turn) = number.checked_sub(1000) {
            saga.sleep(3 * SECOND + turn as u32 * SECOND / 50).await;
            return Ok(saga.next::<Noted>("a").await?.text);
        }
        let texts = join_all((0..number).map(|it| saga.send(Flow { number: 1000 + it }))).await;
        assert!(texts.iter().all(|text| *text == ok("0")));
        ok("")
    });
    assert_linear(120, function, async |app, size| {
        Box::pin(flows(app, (1, size), one_by_one(app, 2))).await
    });
}

#[test]
fn parallel_children_that_end_at_once() {
    let function = function!(|saga, _, size| {
        join_all((0..size).map(|_| saga.send(Flow { number: 0 }))).await;
        ok("")
    });
    // In memory, the parent ends before most wake-ups by its children have reached it.
    let [one, eight] = [500, 4000].map(|number| {
        let test = async |host: Arc<VirtualHost>| {
            let office = Office { partner: Partner::new(&host), function };
            let builder = Catga::builder().host(host.clone()).service(|_| office);
            let node = builder.start().await.expect("it starts");
            assert_eq!(node.send(Flow { number }).await, ok(""));
            host.advance(SECOND).await;
        };
        allocated(|| run(1, test)).1.total
    });
    assert!(eight < 9 * one, "{one} bytes, and {eight} for eight times the children");
}

#[test]
fn children_cost_a_paused_parent_no_more_than_a_waiting_one() {
    let function = function!(|saga, _, number| {
        if let Some(turn) = number.checked_sub(1000) {
            saga.sleep(turn as u32 * 2 * SECOND).await;
            return ok("");
        }
        let children = join_all((0..140).map(|it| saga.send(Flow { number: 1000 + it })));
        let bug = async {
            saga.sleep(SECOND).await;
            assert_eq!(number, 0, "a bug");
        };
        join(children, bug).await;
        ok("")
    });
    let [waiting, paused] =
        [(0, SagaState::Ended), (1, SagaState::Paused)].map(|(number, state)| {
            let test = async |host| {
                let app = TestApp::start(&host, function).await;
                _ = app.node().send(Flow { number }).key("k").deadline(5 * MINUTE).await;
                app.reach(state).await;
            };
            allocated(|| run(1, test)).1.total
        });
    assert!(paused < waiting * 5 / 4, "{paused} bytes, and {waiting} without the pause");
}

/// Begins a saga, and sends itself for the rounds that are left.
#[derive(Command, Serialize, Deserialize)]
#[command(name = "month")]
struct Month(u64);

struct Months;

#[service]
impl Months {
    async fn month(&self, Month(left): Month, tx: &mut Tx) -> Answer<()> {
        tx.send(Flow { number: 0 });
        if left > 1 {
            tx.send(Month(left - 1)).after(SECOND / 5);
        }
        Ok(())
    }
}

#[test]
fn rounds_whose_events_are_all_there() {
    let function = function!(|saga, partner, _| {
        let text = saga.next::<Noted>("a").await?.text;
        saga.run("tell", || partner.call(&text)).await
    });
    assert_linear(100, function, async |app, size| {
        app.configure = |builder| builder.service(|_| Months);
        app.restart().await;
        app.transact(move |tx| _ = tx.send(Month(size)).after(SECOND)).await.expect("sent");
        let texts: Vec<_> = (0..size).map(|it| it.to_string()).collect();
        for text in &texts {
            app.publish("a", text).await;
        }
        app.pass(size as u32 * SECOND / 4).await;
        assert_eq!(app.partner.calls(), texts);
    });
}

#[test]
fn limited_sends_of_many_interleaved_keys() {
    assert_linear(100, NO_SAGA, async |app, size| {
        for _ in 0..4 {
            let round = move |tx: &mut Tx| {
                (0..size).for_each(|key| _ = tx.send(tell("slow")).concurrency(&key, 1));
            };
            app.transact(round).await.expect("sent");
            app.pass(SECOND).await;
        }
        app.pass(2 * MINUTE).await;
        assert_eq!(app.partner.calls().len() as u64, 4 * size);
    });
}
