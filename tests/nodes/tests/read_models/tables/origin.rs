//! Rows that came from another journal or from other folds, and statements that can never run.

use catga_tests::copy_dir;

use super::*;

async fn sell_and_stop(dir: &Path, skus: &[&str]) {
    let node = start(dir).await;
    for sku in skus {
        sell(&node, sku, &[1]).await;
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn rows_of_effects_that_the_journal_has_lost_stop_their_table() {
    let dir = tempfile::tempdir().expect("a directory");
    let [former, current] = ["former", "current"].map(|name| dir.path().join(name));
    sell_and_stop(&former, &["tea"]).await;
    copy_dir(&former, &current);
    sell_and_stop(&former, &["lost"]).await;
    sell_and_stop(&current, &["milk", "rice"]).await;
    copy_dir(&former.join("tables"), &current.join("tables"));
    let node = start(&current).await;
    let warning = node.health().degraded.pop().expect("a finding");
    assert!(warning.contains("effects that the journal does not have"), "{warning}");
    node.ask(GetSales {}).await.expect_err("milk is missing");
}

/// `Sales` before it folded withdrawals.
struct Earlier;

#[table(name = "sales", version = 1, schema = "sales.sql")]
impl Earlier {
    fn sold(event: &Sold) -> Rows {
        rows!(
            "insert into sales values ($1, 1, $2) \
             on conflict (sku) do update set pieces = pieces + 1, cents = cents + excluded.cents",
            event.sku,
            event.cents
        )
    }
}

shop!(Earlier);

#[tokio::test(flavor = "multi_thread", worker_threads = 2)]
async fn a_new_fold_rebuilds_a_table_only_if_that_has_passed_its_events() {
    let dir = tempfile::tempdir().expect("a directory");
    let earlier = async || {
        let builder = Catga::builder()
            .service(|n| Shop::<Earlier> { sales: n.table(), in_memory: n.projection() });
        builder.data_dir(dir.path()).start().await.expect("starts")
    };
    let node = earlier().await;
    sell(&node, "tea", &[1]).await;
    node.shutdown().await;
    sell_and_stop(dir.path(), &["milk"]).await;
    let files = || std::fs::read_dir(dir.path().join("tables")).expect("a directory").count();
    assert_eq!(files(), 1);
    let node = earlier().await;
    node.send(Withdraw { sku: "tea".into() }).await.expect("withdrawn");
    sell(&node, "rice", &[1]).await;
    node.shutdown().await;
    let node = start(dir.path()).await;
    assert_eq!(node.ask(GetSales {}).await, Ok(vec![sale("milk", 1, 1), sale("rice", 1, 1)]));
    node.shutdown().await;
    assert_eq!(files(), 2);
}

struct Misspelt;

#[table(name = "sales", schema = "sales.sql")]
impl Misspelt {
    fn withdrawn(event: &Withdrawn) -> Rows {
        rows!("update sales set peices = 0 where sku = $1", event.sku)
    }
}

shop!(Misspelt);

#[tokio::test]
async fn a_statement_that_can_never_run_is_refused_at_the_start() {
    let builder = Catga::builder()
        .service(|n| Shop::<Misspelt> { sales: n.table(), in_memory: n.projection() });
    let refused = builder.start().await.expect_err("no such column").to_string();
    assert!(refused.contains("no such column: peices"), "{refused}");
}
