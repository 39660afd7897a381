//! Types of commands that the journal cannot tell apart.

use catga::bridges::{Inbox, MemoryBroker};
use catga::{Builder, Schedule};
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

fn is_found(configure: fn(Builder) -> Builder, stage: fn(&mut Tx)) -> bool {
    run(1, async |host| {
        let app = TestApp::start_with(&host, STRIKE, configure).await;
        app.transact(stage).await.expect("sent");
        app.pass(2 * MINUTE).await;
        app.finds("command-name-shared")
    })
}

#[test]
fn a_command_with_the_name_of_another_is_a_finding() {
    assert!(is_found(|it| it, |tx| _ = tx.send(Strike::default())));
    assert!(is_found(|it| it, |tx| _ = tx.send(Flow { number: 0 })));
    assert!(is_found(|it| it, |tx| _ = tx.send(Flow { number: 1 })));
    let scheduled =
        |it: Builder| it.schedule_with(Schedule::new("strike", "* * * * *", |_| Strike::default()));
    assert!(is_found(scheduled, |_| {}));
}

#[test]
fn a_copy_or_another_version_of_a_command_is_no_finding() {
    assert!(!is_found(|it| it, |tx| _ = tx.send(copy::Note::default())));
    assert!(!is_found(|it| it, |tx| _ = tx.send(copy::NoteV2::default())));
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
