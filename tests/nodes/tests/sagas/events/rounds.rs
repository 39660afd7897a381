//! What the rounds of a chain know of each other after a restart, when the steps of the ended ones are forgotten.

use catga_journal::{Journal, Replica, ReplicaOptions};
use catga_tests::office::*;
use catga_tests::purses::Op::*;
use catga_tests::purses::{Filled, change, with_ledger};

#[derive(Command, Serialize, Deserialize)]
#[command(name = "bill")]
struct Bill(u32);

struct Biller;

#[service]
impl Biller {
    async fn bill(&self, cmd: Bill, tx: &mut Tx) -> Answer<()> {
        tx.send(Flow { number: cmd.0.into() });
        Ok(())
    }
}

fn forgetful(builder: catga::Builder) -> catga::Builder {
    let mut limits = catga::Limits::default();
    limits.ended_sagas = 15 * MINUTE;
    with_ledger(builder).service(|_| Biller).limits(limits)
}

/// Begins a saga each ten minutes.
async fn begin_rounds(app: &TestApp, count: u32) {
    change(app.node(), 1, &[Create]).await.expect("created");
    let sent = app.transact(move |tx| {
        (0..count).for_each(|it| _ = tx.send(Bill(it)).after(10 * MINUTE * it));
    });
    sent.await.expect("sent");
    app.pass(SECOND).await;
}

/// Counts them in another replica of the log.
async fn receipts(app: &TestApp, replica: usize) -> usize {
    let options = ReplicaOptions::new(catga::status::NodeName::new("reader")).with_incarnation(7);
    let open = async |applier| Ok(app.cluster.log().open(replica, applier));
    let journal = Replica::open(app.host.clone(), options, open).await.expect("opened");
    journal.applied().reach(app.node().position().offset).await;
    let prefix = "catga.agenda/receipt/";
    journal.records(prefix, prefix, 10).await.expect("read").records.len()
}

async fn collect(saga: &Saga, number: u64) -> Reply {
    saga.next::<Filled>(&1_u32).await?;
    saga.send(note(&number.to_string())).await
}

#[test]
fn a_slow_round_does_not_get_the_event_of_a_forgotten_one() {
    run(1, async |host| {
        let function = function!(|saga, _, number| {
            saga.sleep(if number == 0 { HOUR } else { SECOND }).await;
            collect(saga, number).await
        });
        let mut app = TestApp::start_with(&host, function, forgetful).await;
        begin_rounds(&app, 2).await;
        change(app.node(), 1, &[Fill(1)]).await.expect("paid");
        app.pass(50 * MINUTE).await;
        app.restart().await;
        app.pass(20 * MINUTE).await;
        assert_eq!(app.notes().await, ["1"]);
        let page = app.node().sagas().list(Some(SagaState::Paused), "", 2).await;
        assert_eq!(page.expect("listed").items.len(), 1);
    });
}

#[test]
fn instalments_outlive_the_steps_of_their_first_rounds_and_leave_no_record() {
    run(1, async |host| {
        let function = function!(|saga, _, number| collect(saga, number).await);
        let mut app = TestApp::start_with(&host, function, forgetful).await;
        begin_rounds(&app, 4).await;
        for _ in 0..4 {
            change(app.node(), 1, &[Fill(1)]).await.expect("paid");
            app.pass(MINUTE).await;
            assert_eq!(app.node().health().degraded, [""; 0]);
            app.restart().await;
            app.pass(10 * MINUTE).await;
        }
        assert_eq!(app.notes().await.concat(), "0123");
        // One for each payment, and one that says where the next round begins.
        assert_eq!(receipts(&app, 1).await, 5);
        change(app.node(), 1, &[End]).await.expect("ended");
        app.pass(10 * MINUTE).await;
        assert_eq!(receipts(&app, 2).await, 0);
    });
}

#[test]
fn each_payment_counts_once_although_the_earlier_rounds_are_forgotten() {
    run(1, async |host| {
        let function = function!(|saga, _, number| {
            saga.sleep(Duration::from_secs(1 + 3600 * number)).await;
            collect(saga, number).await
        });
        let mut app = TestApp::start_with(&host, function, forgetful).await;
        begin_rounds(&app, 3).await;
        // The second payment precedes the round that gets it.
        change(app.node(), 1, &[Fill(2)]).await.expect("paid");
        for notes in ["0", "01", "01"] {
            app.pass(HOUR).await;
            assert_eq!(app.notes().await.concat(), notes);
            app.restart().await;
        }
        change(app.node(), 1, &[Fill(1)]).await.expect("paid");
        app.pass(MINUTE).await;
        assert_eq!(app.notes().await.concat(), "012");
    });
}

/// Gets its own event.
struct Clerk;

#[service]
impl Clerk {
    #[subscriber(name = "clerk", each = "cluster", from = "start")]
    async fn noted(&self, event: &Noted, tx: &mut Tx) -> Result<(), Fault> {
        match &*event.text {
            "ordered" => tx.append(noted("orders", "checked")),
            "checked" => tx.append(noted("orders", "placed")),
            "placed" => _ = tx.send(Flow { number: 1 }),
            _ => {}
        }
        Ok(())
    }
}

#[test]
fn a_subscriber_that_recurs_begins_a_round() {
    run(1, async |host| {
        let function =
            function!(|saga, _, _| saga.send(note(&saga.next::<Noted>("in").await?.text)).await);
        let app = TestApp::start_with(&host, function, |it| it.service(|_| Clerk)).await;
        app.publish("in", "before").await;
        let sent = app.transact(|tx| {
            tx.append(noted("orders", "ordered"));
            tx.append(noted("in", "paid"));
        });
        sent.await.expect("recorded");
        app.pass(SECOND).await;
        assert_eq!(app.notes().await, ["paid"]);
    });
}

#[test]
fn a_round_gets_an_early_event_although_other_streams_and_sagas_are_forgotten() {
    // The saga of the first round is forgotten before the second round asks, or not yet.
    let function = function!(|saga, _, number| {
        saga.sleep(MINUTE).await;
        if number == 0 {
            return ok("");
        }
        saga.next::<Noted>("go").await?;
        collect(saga, number).await
    });
    for wait in [12 * MINUTE, HOUR] {
        run(1, async |host| {
            let app = TestApp::start_with(&host, function, forgetful).await;
            begin_rounds(&app, 2).await;
            change(app.node(), 1, &[Fill(1)]).await.expect("paid");
            change(app.node(), 2, &[Create, End]).await.expect("ended");
            app.pass(wait).await;
            app.publish("go", "").await;
            app.pass(SECOND).await;
            assert_eq!(app.notes().await, ["1"]);
            assert_eq!(app.node().health().degraded, [""; 0]);
        });
    }
}
