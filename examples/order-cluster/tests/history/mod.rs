//! `order-cluster events` over the history of another release, whose events differ.

use std::error::Error;
use std::path::Path;
use std::process::{Command, Output};

use catga::prelude::*;
use catga_testkit::Golden;
use order_cluster::order::{Order, OrderCancelled, OrderCreated};
use serde_json::Value;

#[derive(Command, Serialize, Deserialize)]
#[command(name = "history.record", reply = ())]
struct Record {
    order_id: Uuid,
    kind: Kind,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
enum Kind {
    Created,
    CreatedByTheDozen,
    Cancelled,
    Shipped,
}

/// The stream of the other release, which takes each event at any place.
struct AnyOrder;

impl catga::Stream for AnyOrder {
    const CATEGORY: &'static str = "order";
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.cancelled", stream = AnyOrder, key = order_id)]
struct Cancelled {
    order_id: Uuid,
    reason: String,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.created", stream = AnyOrder, key = order_id)]
struct Created {
    order_id: Uuid,
    product_id: String,
    quantity: Value,
    customer_id: String,
}

/// The order service does not know it.
#[derive(Event, Serialize, Deserialize)]
#[event(name = "order.shipped", stream = AnyOrder, key = order_id)]
struct Shipped {
    order_id: Uuid,
}

struct Recorder;

#[service]
impl Recorder {
    async fn record(&self, cmd: Record, tx: &mut Tx) -> Answer<()> {
        let Record { order_id, kind } = cmd;
        let product_id = "tea".to_owned();
        let customer_id = "ann".to_owned();
        match kind {
            Kind::Created => {
                tx.append(Created { order_id, product_id, quantity: 2.into(), customer_id });
            }
            Kind::CreatedByTheDozen => {
                let quantity = "one dozen".into();
                tx.append(Created { order_id, product_id, quantity, customer_id });
            }
            Kind::Cancelled => tx.append(Cancelled { order_id, reason: "twice".to_owned() }),
            Kind::Shipped => tx.append(Shipped { order_id }),
        }
        Ok(())
    }
}

/// Records the events of some orders, by their numbers, in `data`, and backs them up.
async fn record(
    data: &Path,
    backups: &Path,
    events: &[(u128, Kind)],
) -> Result<(), Box<dyn Error>> {
    let node = Catga::builder().service(|_| Recorder).data_dir(data).start().await?;
    for (order, kind) in events {
        node.send(Record { order_id: Uuid::from_u128(*order), kind: *kind }).await?;
    }
    node.backup(backups).await?;
    assert!(node.shutdown().await);
    Ok(())
}

fn events(words: &[&str], dir: &Path) -> Output {
    let mut command = Command::new(env!("CARGO_BIN_EXE_order-cluster"));
    command.env_clear().arg("events").args(words).arg(dir);
    command.output().expect("the program runs")
}

#[tokio::test]
async fn events_that_the_program_cannot_read_are_named() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let data = dir.path().join("data");
    let backups = dir.path().join("backups");
    let recorded = [
        (1, Kind::Created),
        (2, Kind::CreatedByTheDozen),
        (1, Kind::Cancelled),
        (3, Kind::Cancelled),
        (1, Kind::Shipped),
        (1, Kind::Created),
    ];
    record(&data, &backups, &recorded).await?;

    let check = events(&["check"], &data);
    assert_eq!(check.status.code(), Some(1), "{check:?}");
    let text = String::from_utf8(check.stdout)?;
    let reasons: Vec<_> = text.lines().filter(|line| line.starts_with("UNREADABLE")).collect();
    let expected = [
        (
            "`order.created` version 1, at ",
            "number 1 of order/00000000-0000-0000-0000-000000000002: wrong msgpack marker",
        ),
        (
            "`order.cancelled` version 1, at ",
            "number 1 of order/00000000-0000-0000-0000-000000000003: it cannot be the first event of its stream",
        ),
        (
            "`order.shipped` version 1, at ",
            "number 3 of order/00000000-0000-0000-0000-000000000001: no method folds events of this name",
        ),
        (
            "`order.created` version 1, at ",
            "number 4 of order/00000000-0000-0000-0000-000000000001: it can only be the first event of its stream",
        ),
    ];
    assert_eq!(reasons.len(), expected.len(), "{text}");
    for (line, (event, reason)) in reasons.iter().zip(expected) {
        assert!(line.contains(event) && line.contains(reason), "{line}\n{reason}");
    }
    assert!(text.ends_with("6 events, 4 unreadable\n"), "{text}");

    let check = events(&["check", "-o", "json"], &backups);
    assert_eq!(check.status.code(), Some(1), "{check:?}");
    let of_backup: Value = serde_json::from_slice(&check.stdout)?;
    assert_eq!(of_backup["unreadable"].as_array().map(Vec::len), Some(4), "{of_backup}");
    let positions = of_backup["unreadable"].as_array().into_iter().flatten();
    for (line, unreadable) in reasons.iter().zip(positions) {
        let position = unreadable["position"].as_str().expect("a position");
        assert!(line.contains(&format!("at {position},")), "{line}: {unreadable}");
    }
    let created = &of_backup["events"][1];
    assert_eq!((&created["count"], &created["unreadable"]), (&3.into(), &2.into()), "{of_backup}");

    let both = events(&["check", "--which", "1"], &data);
    assert!(String::from_utf8(both.stderr)?.contains("it is a data directory"));
    Ok(())
}

#[tokio::test]
async fn sampled_events_are_read_by_the_tests_of_the_program() -> Result<(), Box<dyn Error>> {
    let dir = tempfile::tempdir()?;
    let data = dir.path().join("data");
    let backups = dir.path().join("backups");
    record(&data, &backups, &[(1, Kind::Created), (1, Kind::Cancelled)]).await?;
    let check = events(&["check"], &backups);
    assert!(check.status.success(), "{check:?}");

    let into = dir.path().join("events");
    let into_text = into.to_str().expect("UTF-8");
    for word in ["wrote", "kept"] {
        let sample = events(&["sample", "--into", into_text], &data);
        assert!(sample.status.success(), "{sample:?}");
        let output = String::from_utf8(sample.stdout)?;
        assert_eq!(output.lines().filter(|line| line.starts_with(word)).count(), 2, "{output}");
    }
    let id = Uuid::from_u128(7);
    let product_id = "pot".to_owned();
    let customer_id = "bob".to_owned();
    Golden::in_dir(&into)
        .write_missing(false)
        .sample(OrderCreated { order_id: id.into(), product_id, quantity: 1, customer_id })
        .sample(OrderCancelled { order_id: id.into(), reason: String::new() })
        .aggregate::<Order>()
        .check();
    Ok(())
}
