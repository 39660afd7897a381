//! The commands for subscribers.

use std::error::Error;

use catga::Limits;
use catga::prelude::*;

use crate::WAIT;
use crate::saga_commands::billing::Served;
use crate::visits::Counted;

struct Former;

#[service]
impl Former {
    #[subscriber(name = "mail/guests", each = "cluster", from = "now")]
    async fn mail(&self, _event: &Counted) -> Result<(), String> {
        Err("no template".to_owned())
    }

    #[subscriber(name = "count", each = "node", from = "now")]
    async fn count(&self, _event: &Counted) -> Result<(), String> {
        Err("no counter".to_owned())
    }
}

struct Renamed;

#[service]
impl Renamed {
    #[subscriber(name = "greet", each = "cluster", from = "now")]
    async fn greet(&self, _event: &Counted) -> Result<(), String> {
        Ok(())
    }
}

#[tokio::test(flavor = "multi_thread")]
async fn subscribers_are_resumed_handed_over_and_removed() -> Result<(), Box<dyn Error>> {
    let (dir, mut limits) = (tempfile::tempdir()?, Limits::default());
    limits.delivery_attempts = 1;
    let builder = Catga::builder().service(|_| Former).limits(limits);
    let node = Served::start(builder.data_dir(dir.path())).await;
    node.fails("subscribers skip count", "is paused at an event");
    node.0.publish(Counted { page: "home".into() }).await?;
    for command in ["resume", "skip"] {
        let is_paused = || node.json("subscribers list")["items"][1]["state"] == "paused";
        WAIT.until("it pauses", is_paused).await;
        node.fails(&format!("subscribers {command} count --node other"), "to `other`");
        let at_another = format!("subscribers {command} count --event 1-0-1.0");
        node.fails(&at_another, "is paused at the event");
        if command == "resume" {
            node.prints("subscribers pause count", "is paused");
        }
        node.prints(&format!("subscribers {command} count"), "subscriber count");
        assert_eq!(node.0.pauses().list().await?, []);
    }
    WAIT.until("it gives up", || node.0.subscribers()[0].dead_letters == 1).await;
    node.fails("subscribers remove mail/guests", "remove it from the program first");
    node.0.shutdown().await;

    let builder = Catga::builder().service(|_| Renamed).retired_subscriber("mail/guests");
    let node = Served::start(builder.data_dir(dir.path())).await;
    node.lists("subscribers list", 3).await;
    node.prints("subscribers list", "ownerless");
    node.prints("letters list --source mail/guests", "no template");
    node.prints("subscribers remove count", "is removed");
    node.prints("subscribers hand-over mail/guests greet", "is handed over");
    node.lists("subscribers list", 1).await;
    node.prints("subscribers pause greet", "is paused");
    node.prints("subscribers list", "paused-by-operator");
    node.prints("subscribers resume greet", "is resumed");
    node.prints("letters retry --source greet", "1 delivered");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn retry_does_not_wait_for_held_jobs() -> Result<(), Box<dyn Error>> {
    if std::env::var_os("CATGA_HOLD_JOBS").is_none() {
        let mut test = std::process::Command::new(std::env::current_exe()?);
        test.arg("retry_does_not_wait_for_held_jobs").env("CATGA_HOLD_JOBS", "true");
        assert!(test.status()?.success());
        return Ok(());
    }
    let node = Served::start(Catga::builder().service(|_| Renamed)).await;
    node.0.publish(Counted { page: "home".into() }).await?;
    WAIT.until("it is skipped", || node.0.skip_event("greet")).await;
    WAIT.until("it is a dead letter", || node.0.subscribers()[0].dead_letters == 1).await;
    node.fails("letters retry --source greet", "without CATGA_HOLD_JOBS");
    Ok(())
}
