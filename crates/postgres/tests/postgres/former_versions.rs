use catga_postgres::Postgres;
use catga_servers::Postgres as Server;
use catga_vocabulary::TableBackend;

use crate::table::{SCHEMA, admin, execute, place, server};

async fn schemas(server: &Server) -> Vec<String> {
    let sql = "select nspname::text from pg_namespace where nspname like 'sales%' order by 1";
    let rows = admin(server).await.query(sql, &[]).await.expect("read");
    rows.iter().map(|row| row.get(0)).collect()
}

#[tokio::test]
async fn a_former_version_is_removed_a_week_after_its_last_use() {
    let server = server(&[]);
    let backend = Postgres::new(server.url());
    let open = async |version, incarnation| {
        let mut place = place(version, SCHEMA);
        place.incarnation = incarnation;
        drop(backend.open(place).await.expect("opened"));
    };
    let ago = async |schema: &str, column: &str, days: u32| {
        let set =
            format!("update {schema}.catga_progress set {column} = now() - interval '{days} days'");
        execute(&server, &set).await;
    };
    open(1, 0xb).await;
    open(1, 0xa).await;
    execute(&server, "create schema sales_archive_a").await;
    for schema in ["sales_1_a", "sales_1_b"] {
        ago(schema, "used_at", 30).await;
    }
    open(2, 0xa).await;
    let all = ["sales_1_a", "sales_1_b", "sales_2_a", "sales_archive_a"];
    assert_eq!(schemas(&server).await, all, "the next version has just begun");
    ago("sales_2_a", "created_at", 8).await;
    ago("sales_1_a", "used_at", 6).await;
    open(2, 0xa).await;
    assert_eq!(schemas(&server).await, all, "the former release was used again");
    ago("sales_1_a", "used_at", 8).await;
    open(1, 0xb).await;
    assert_eq!(schemas(&server).await, all, "another incarnation, and an older version");
    execute(&server, "create view sales_1_a.own as select 1 from sales_1_a.catga_progress").await;
    execute(&server, "create view public.report as select * from sales_1_a.own").await;
    open(2, 0xa).await;
    assert_eq!(schemas(&server).await, all, "the view of another program depends on it");
    execute(&server, "drop view public.report").await;
    open(2, 0xa).await;
    assert_eq!(schemas(&server).await, all, "an empty table supersedes nothing");
    execute(&server, "update sales_2_a.catga_progress set position = 1").await;
    open(2, 0xa).await;
    assert_eq!(schemas(&server).await, all[1..]);
}

#[tokio::test]
async fn a_rebuild_is_stored_and_listed_beside_the_former_table() {
    let server = server(&[]);
    let backend = Postgres::new(server.url());
    let mut place = place(1, SCHEMA);
    for (incarnation, rebuild) in [(0xb, 0), (0xa, 0), (0xa, 1)] {
        place.incarnation = incarnation;
        place.rebuild = rebuild;
        drop(backend.open(place.clone()).await.expect("opened"));
    }
    assert_eq!(schemas(&server).await, ["sales_1_a", "sales_1_a_r1", "sales_1_b"]);
    let stored = backend.stored(&place).await.expect("listed");
    assert_eq!(Vec::from_iter(stored.iter().map(|found| found.rebuild)), [0, 1]);

    place.schema = "create table other (id integer)";
    let refused = backend.stored(&place).await.expect_err("its schema has changed");
    assert!(refused.to_string().contains("another schema"), "{refused}");
    place.version = 2;
    assert_eq!(backend.stored(&place).await.expect("listed").len(), 2);
}

#[tokio::test]
async fn a_table_of_a_journal_in_memory_is_removed_after_a_day() {
    let server = server(&[]);
    let backend = Postgres::new(server.url());
    let open = async |incarnation| {
        let mut place = place(1, SCHEMA);
        (place.incarnation, place.dir) = (incarnation, None);
        drop(backend.open(place).await.expect("opened"));
    };
    open(0xa).await;
    open(0xb).await;
    assert_eq!(schemas(&server).await, ["sales_1_a", "sales_1_b"], "another node may run");
    execute(&server, "update sales_1_a.catga_progress set used_at = now() - interval '25 hours'")
        .await;
    open(0xb).await;
    assert_eq!(schemas(&server).await, ["sales_1_b"]);
}
