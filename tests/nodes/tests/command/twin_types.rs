//! Types of commands that the journal cannot tell apart.

use catga::Schedule;
use catga::bridges::{Inbox, MemoryBroker};
use catga_tests::office::*;

/// Copied from [`Note`] with its name.
#[derive(Default, Command, Serialize, Deserialize)]
#[command(name = "note", reply = String, error = Refused)]
struct Strike {
    text: String,
}

mod copy {
    use catga::prelude::*;

    #[derive(Default, Command, Serialize, Deserialize)]
    #[command(name = "note")]
    pub(super) struct Note {
        text: String,
    }

    #[derive(Default, Command, Serialize, Deserialize)]
    #[command(name = "note", version = 2)]
    pub(super) struct NoteV2 {
        text: String,
    }
}

const STRIKE: Function = function!(|saga, _, number| match number {
    0 => saga.send(Strike::default()).await,
    _ => saga.send(note("a")).compensate(Strike::default()).await,
});

#[test]
fn a_job_with_the_name_of_another_command_is_refused() {
    run(1, async |host| {
        let app = TestApp::start(&host, STRIKE).await;
        let failure = app.transact(|tx| _ = tx.send(Strike::default())).await.expect_err("refused");
        assert!(failure.to_string().contains("give each its own `name`"), "{failure}");
    });
}

#[test]
fn a_step_or_a_compensation_with_the_name_of_another_command_pauses_its_saga() {
    for number in [0, 1] {
        run(1, async move |host| {
            let app = TestApp::start(&host, STRIKE).await;
            app.transact(move |tx| _ = tx.send(Flow { number })).await.expect("sent");
            app.pass(2 * MINUTE).await;
            let sagas = app.node().sagas().list(None, "", 10).await.expect("listed").items;
            let reason = sagas[0].reason.as_deref().unwrap_or_default();
            assert!(reason.contains("give each its own `name`"), "{reason}");
        });
    }
}

#[test]
fn a_schedule_of_a_command_with_the_name_of_another_prevents_the_start() {
    run(1, async |host| {
        let schedule = Schedule::new("strike", "* * * * *", |_| Strike::default());
        let builder = TestApp::start(&host, STRIKE).await.builder().schedule_with(schedule);
        let error = builder.start().await.expect_err("refused").to_string();
        assert!(error.contains("Strike"), "{error}");
    });
}

#[test]
fn another_version_of_a_command_can_be_sent_and_a_namesake_cannot() {
    run(1, async |host| {
        let app = TestApp::start(&host, STRIKE).await;
        let namesake = app.transact(|tx| _ = tx.send(copy::Note::default())).await;
        let failure = namesake.expect_err("refused");
        assert!(failure.to_string().contains("give each its own `name`"), "{failure}");
        app.transact(|tx| _ = tx.send(copy::NoteV2::default())).await.expect("sent");
    });
}

#[test]
fn an_inbox_of_a_command_with_the_name_of_another_prevents_the_start() {
    run(1, async |host| {
        let inbox = Inbox::new("in", MemoryBroker::new().queue("in")).command::<Strike>();
        let builder = TestApp::start(&host, STRIKE).await.builder().take(inbox);
        let error = builder.start().await.expect_err("refused").to_string();
        assert!(error.contains("Strike"), "{error}");
    });
}
