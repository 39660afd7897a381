//! The commands that find jobs.

use std::error::Error;
use std::sync::atomic::Ordering::Relaxed;

use catga::Limits;
use catga::prelude::*;
use serde_json::{Value, json};

use crate::WAIT;
use crate::saga_commands::billing::{Bill, Billing, Pay, Served};

const HOUR_S: u64 = 3600;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "plan.subscribe")]
struct Subscribe {}

struct Plans;

#[service]
impl Plans {
    async fn subscribe(&self, _cmd: Subscribe, tx: &mut Tx) -> Answer<()> {
        tx.schedule("renew", Calendar::cron("0 9 29 2 *", "UTC"), Pay { amount: 0 });
        Ok(())
    }
}

fn names(page: &Value) -> Value {
    page["items"].as_array().expect("a page").iter().map(|send| send["name"].clone()).collect()
}

#[tokio::test(flavor = "multi_thread")]
async fn jobs_are_found_by_their_time_and_their_failures() -> Result<(), Box<dyn Error>> {
    let node = Served::start(Billing::default().builder().limits(Limits::default())).await;
    for (number, after_s) in [(1, 3 * HOUR_S), (2, 2 * HOUR_S), (3, HOUR_S), (4, 0)] {
        node.0.send(Bill { number, after_s }).await?;
    }
    let due = node.0.sends().get("bill/3").await?.due.expect("it waits").as_millis();
    let after_minutes = |minutes: u64| Timestamp::from_millis(due + minutes * 60_000);

    let later = format!("sends list --since {}", after_minutes(30));
    assert_eq!(names(&node.json(&later)), json!(["bill/2", "bill/1"]));
    let between = node.json(&format!("{later} --until {}", after_minutes(90)));
    assert_eq!((names(&between), &between["next"]), (json!(["bill/2"]), &Value::Null));
    let first = node.json(&format!("{later} --limit 1"));
    let next = first["next"].as_str().expect("a further page");
    assert_eq!(names(&node.json(&format!("{later} --from {next}"))), json!(["bill/1"]));

    node.lists("sends list --failing", 1).await;
    assert_eq!(names(&node.json("sends list --failing --command bank.pay")), json!(["bill/4"]));
    node.prints("sends list --failing", "the bank is down");
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_part_of_a_name_is_no_all_clear() {
    let node = Served::start(Billing::default().builder()).await;
    node.fails("sends list --command pay", "no command `pay`, but bank.pay");
    node.fails("letters causes --source pay", "`pay`, but bank.pay");
    node.fails("sagas groups --command order", "no saga `order`, but order.place");
    node.fails("sagas list --command order --text ann", "no saga `order`, but order.place");
    node.prints("sends list --command bank.pay", "no sends");
    node.prints("letters causes --source bank.pay", "no dead letters");
}

#[tokio::test(flavor = "multi_thread")]
async fn a_new_job_of_a_paused_command_is_backlog_and_can_be_discarded()
-> Result<(), Box<dyn Error>> {
    let billing = Billing::default();
    billing.is_bank_up.store(true, Relaxed);
    let node = Served::start(billing.builder()).await;
    node.prints("sends pause bank.pay", "is paused");
    for number in 1..=2 {
        node.0.send(Bill { number, after_s: 0 }).await?;
    }
    let backlog = || node.run("sends backlog -o json").unwrap_or_default();
    let has_both = || {
        let counts = serde_json::from_str::<Value>(&backlog()).unwrap_or_default();
        counts["items"][0]["count"] == 2
    };
    WAIT.until("both are counted", has_both).await;
    node.prints("sends backlog", "bank.pay");

    node.prints("sends discard bill/1", "is discarded");
    node.run("sends resume bank.pay")?;
    node.lists("sends list", 0).await;
    assert_eq!(billing.payments.load(Relaxed), 1);
    Ok(())
}

#[tokio::test(flavor = "multi_thread")]
async fn a_schedule_shows_its_rule_and_its_next_occurrence() -> Result<(), Box<dyn Error>> {
    let node = Served::start(Billing::default().builder().service(|_| Plans)).await;
    node.0.send(Subscribe {}).await?;
    node.prints("sends list", "0 9 29 2 * UTC");
    let shown = node.run("sends show renew")?;
    let occurrence = shown.lines().find(|line| line.starts_with("occurrence")).unwrap_or_default();
    assert!(occurrence.contains("-02-29T09:00:00"), "{shown}");
    node.prints("sends show send:renew", "0 9 29 2 * UTC");
    node.prints("schedules list", "`sends list` shows");
    node.prints("sends run renew", "-02-29T09:00:00");
    node.prints("sends discard renew --force", "its schedule has ended");
    Ok(())
}
