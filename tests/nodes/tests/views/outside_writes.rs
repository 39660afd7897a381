//! A fold that writes the table of another program is reported before any rebuild.

use catga::prelude::*;
use catga_core::{FoldError, RecordedEvent, TableProjection};
use catga_sqlite::Sqlite;

/// Written by hand, since the schema has a path of this build.
struct Visits<const IS_ACCEPTED: bool>;

impl<const IS_ACCEPTED: bool> TableProjection for Visits<IS_ACCEPTED> {
    const NAME: &'static str = if IS_ACCEPTED { "accepted-visits" } else { "reported-visits" };
    const VERSION: u32 = 1;
    const SCHEMA: &'static str =
        concat!("attach '", env!("CARGO_TARGET_TMPDIR"), "/team.db' as team");
    const EVENTS: &'static [&'static str] = &["door.opened"];
    const ACCEPT: &'static str = if IS_ACCEPTED { "1a2b3c4d team" } else { "teams" };

    fn fold(_event: &RecordedEvent) -> Result<Rows, FoldError> {
        Ok(rows!("update team.doors set visits = visits + 1"))
    }
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "door.ping", reply = ())]
struct Ping {}

struct Lobby;

#[service]
impl Lobby {
    async fn ping(&self, _query: Ping) -> Answer<()> {
        Ok(())
    }
}

#[tokio::test]
async fn an_attached_database_is_a_finding_from_the_first_start_unless_it_is_accepted() {
    let dir = tempfile::tempdir().expect("a directory");
    let builder = Catga::builder().tables(Sqlite).service(|n| {
        _ = (n.table::<Visits<false>>(), n.table::<Visits<true>>());
        Lobby
    });
    let node = builder.data_dir(dir.path()).start().await.expect("it starts");
    let mut findings = node.health().findings;
    findings.retain(|it| it.code == "table-writes-outside");
    let is_named = |text: &str| text.contains("`reported-visits` can write `team`");
    assert!(matches!(&findings[..], [only] if is_named(&only.message)), "{findings:?}");
    node.shutdown().await;
}
