//! Tests processes that can write only to their data directory, as in the image of `deploy/`.

use std::env;
use std::path::Path;
use std::process::Command as Process;

use catga::prelude::*;
use catga_fleet::{Server, ServerOptions};
use catga_servers::require_root;

use crate::order_cluster;

/// Set for the process in which a test runs again.
const CONFINED: &str = "CONFINED_TEST";

/// Makes each directory read-only in which SQLite or `tempfile` would create a file. A node that cannot open its table
/// would retry for ever, so the process has a time limit.
const CONFINE: &str = r#"set -e
mount --bind "$DATA_DIR" "$DATA_DIR"
for place in /tmp /var/tmp /usr/tmp; do
    test -d $place || continue
    mount --rbind $place $place
    mount -o remount,bind,ro $place
done
cd /tmp
exec timeout 120 "$@""#;

/// Runs `program` in a mount namespace of its own, and returns its output.
fn run_confined(program: &Path, arguments: &[&str], data: &Path) -> String {
    let mut process = Process::new("unshare");
    process.args(["--mount", "sh", "-c", CONFINE, "sh"]).arg(program).args(arguments);
    process.env("DATA_DIR", data).env(CONFINED, "true");
    let output =
        process.env_remove("TMPDIR").env_remove("SQLITE_TMPDIR").output().expect("it runs");
    assert!(output.status.success(), "{output:?}");
    String::from_utf8_lossy(&output.stdout).into_owned()
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "report", reply = Option<u32>)]
struct Report {
    sql: String,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "till.closed", stream = Till, key = till)]
struct Closed {
    till: u32,
}

#[derive(Clone, Default)]
struct Till;

#[aggregate(name = "till")]
impl Till {
    fn closed(&mut self, _event: &Closed) {}
}

struct Sales;

#[table(
    name = "sales",
    version = 1,
    schema = "
    create table sales as
        with recursive ids(id) as (values (1) union all select id + 1 from ids limit 100000)
        select id, printf('%0100d', id) as receipt from ids;
    create index sales_by_receipt on sales (receipt)"
)]
impl Sales {
    fn closed(event: &Closed) -> Rows {
        rows!("delete from sales where id = $1", event.till)
    }
}

struct Reports(Table<Sales>);

#[service]
impl Reports {
    async fn report(&self, query: Report) -> Answer<Option<u32>> {
        Ok(self.0.row(&query.sql, ()).await?)
    }
}

async fn check_reports(node: Node) {
    for sql in [
        "select count(*) from (select sum(id) from sales group by lower(receipt))",
        "select count(distinct lower(receipt)) from sales",
    ] {
        assert_eq!(node.ask(Report { sql: sql.into() }).await, Ok(Some(100_000)), "{sql}");
    }
    node.shutdown().await;
}

#[tokio::test(flavor = "multi_thread")]
async fn large_reports_need_no_temporary_directory() {
    if env::var_os(CONFINED).is_none() {
        require_root().expect("root");
        let data = tempfile::tempdir().expect("a directory");
        let program = env::current_exe().expect("the test program");
        let output = run_confined(&program, &["large_reports_need_no"], data.path());
        assert!(output.contains("1 passed"), "{output}");
        return;
    }
    let data = env::var_os("DATA_DIR").expect("set");
    let mut limits = catga::Limits::default();
    limits.deadline *= 10;
    let builder = || Catga::builder().limits(limits.clone()).service(|n| Reports(n.table()));
    check_reports(builder().start().await.expect("it starts in memory")).await;
    let on_disk = || builder().data_dir(Path::new(&data)).start();
    // A restart runs the schema again, in a database in memory.
    on_disk().await.expect("it starts").shutdown().await;
    check_reports(on_disk().await.expect("it restarts")).await;
}

#[tokio::test(flavor = "multi_thread")]
async fn the_check_of_sagas_needs_no_temporary_directory() {
    require_root().expect("root");
    let dir = tempfile::tempdir().expect("a directory");
    let data = dir.path().join("node1");
    let program = order_cluster();
    let mut server = Server::start(ServerOptions::new(&program, &data)).await.expect("it starts");
    server.stop().await.expect("the node stops");
    let entries = || data.read_dir().expect("a directory").count();
    let before = entries();
    run_confined(&program, &["sagas", "check"], &data);
    assert_eq!(entries(), before);
}
