//! A publication of all tables, as Debezium creates it.

use catga_postgres::Postgres;
use catga_vocabulary::{TableBackend, TableError, rows};

use crate::table::{admin, execute, place, server, write};

const KEYLESS: &str =
    "create table sales (cents integer); create table late (id integer primary key deferrable)";

const AS_EARLIER_RELEASE: &str = "alter table sales_1_7.catga_progress replica identity default; \
                                  alter table sales_1_7.sales replica identity default";

#[tokio::test]
async fn published_tables_without_a_key_are_written() {
    let server = server(&["wal_level=logical"]);
    execute(&server, "create publication changes for all tables").await;
    let open = async || Postgres::new(server.url()).open(place(1, KEYLESS)).await.expect("opened");
    let changes =
        rows!("insert into sales values (1)"; "update sales set cents = 2"; "delete from late");
    write(&*open().await, 0, 1, &changes).await.expect("written");

    execute(&server, AS_EARLIER_RELEASE).await;
    let store = open().await;
    write(&*store, 1, 2, &changes).await.expect("written");
    assert_eq!(store.foreign_change().await, Ok(None));

    // A report holds a lock, so the identity comes later. Meanwhile no event may become a dead letter.
    execute(&server, "alter table sales_1_7.sales replica identity default").await;
    let report = admin(&server).await;
    report.batch_execute("begin; table sales_1_7.sales").await.expect("locked");
    let store = open().await;
    let refused = write(&*store, 2, 3, &changes).await;
    assert!(matches!(refused, Err(TableError::Unavailable(_))), "{refused:?}");
    report.batch_execute("commit").await.expect("unlocked");
    assert_eq!(store.foreign_change().await, Ok(None));
    write(&*store, 2, 3, &changes).await.expect("written");

    let journal = Postgres::new(server.url());
    let pointers = journal.store("orders").expect("valid");
    assert_eq!(pointers.swap_pointer(0, "a".into()).await, Ok(true));
    let tape = pointers.create(1).await.expect("created");
    tape.write(1, vec!["a".into(), "b".into()]).await.expect("written");
    tape.cut(2).await.expect("cut");
}
