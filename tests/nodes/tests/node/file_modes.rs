//! Other users of the machine cannot read the data of a node.

use std::os::unix::fs::MetadataExt;

use catga::prelude::*;
use catga_tests::ledger::{Booked, ledger};

struct Notes;

#[table(name = "notes", version = 1, schema = "create table notes (note text)")]
impl Notes {
    fn booked(event: &Booked) -> Rows {
        rows!("insert into notes values ($1)", event.note)
    }
}

#[derive(Query, Serialize, Deserialize)]
#[query(name = "notes.any", reply = Option<String>)]
struct AnyNote {}

struct Reader(Table<Notes>);

#[service]
impl Reader {
    async fn any(&self, _query: AnyNote) -> Answer<Option<String>> {
        Ok(self.0.row("select note from notes limit 1", ()).await?)
    }
}

#[tokio::test]
async fn other_users_can_open_nothing_in_a_directory_that_existed() {
    let dir = tempfile::tempdir().expect("a directory");
    let builder = ledger().service(|n| Reader(n.table())).data_dir(dir.path());
    builder.start().await.expect("it starts").shutdown().await;
    let entries = dir.path().read_dir().expect("listed").flatten();
    let open =
        Vec::from_iter(entries.filter(|it| it.metadata().expect("it exists").mode() & 0o7 != 0));
    assert!(open.is_empty(), "{open:?}");
}
