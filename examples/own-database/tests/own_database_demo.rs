//! Tests of the shop with a real PostgreSQL: what an order sends, and the demo with real processes.

#![allow(clippy::large_futures, reason = "each call of sqlx that may connect is above the limit")]

use std::process::Command;

use anyhow::{Context, Result};
use catga::Postgres;
use own_database::{Fulfil, NewOrder, insert_order, migrate};
use sqlx::PgPool;

/// No node runs here: the test reads the rows that `catga.send` has added.
#[tokio::test]
async fn only_a_valid_order_sends_its_saga() -> Result<()> {
    let server = catga_servers::Postgres::start(&[])?;
    let pool = PgPool::connect(&server.url()).await?;
    migrate(&pool).await?;
    let cups = |quantity| NewOrder { customer: "ann".into(), product: "cup".into(), quantity };

    insert_order(&pool, cups(0)).await?;
    let order = insert_order(&pool, cups(2)).await?.context("the order is invalid")?;

    let sent = Postgres::new(server.url()).commands().sent::<Fulfil>().await?;
    assert_eq!(sent.len(), 1);
    assert_eq!(sent[0].command, Fulfil { order });
    assert_eq!(sent[0].key, Some(format!("order-{order}")));
    Ok(())
}

#[test]
fn each_commit_has_one_saga_and_each_step_changes_rows_once() {
    let output = Command::new(env!("CARGO_BIN_EXE_own-database")).arg("--demo").output().unwrap();
    let report = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{report}{}", String::from_utf8_lossy(&output.stderr));
    assert!(report.contains("\n0 rows or sagas are wrong"), "{report}");
}
