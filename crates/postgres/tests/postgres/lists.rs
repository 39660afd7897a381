//! Lists and parts in rows and in parameters, in SQLite and in PostgreSQL.

use std::collections::{BTreeMap, BTreeSet};

use catga_vocabulary::{Timestamp, rows};
use serde::Deserialize;
use uuid::Uuid;

use crate::both::Database;

const SCHEMA: &str = "
    create table users (id uuid, name text, joined timestamptz, following boolean, posts integer);
    create table tags (article integer, tag text)";

/// Texts that need escapes in JSON or in an array.
const TAGS: [&str; 6] = ["tea", "", "NULL", "it's \"a, {b}\" \\", "[1]", "茶\n🍵"];

#[derive(Clone, Debug, PartialEq, Deserialize)]
struct Author {
    id: Uuid,
    name: String,
    joined: Timestamp,
    following: bool,
    posts: u32,
}

#[derive(Debug, PartialEq, Deserialize)]
struct Article {
    tags: Vec<String>,
    set: BTreeSet<String>,
    none: Option<Vec<String>>,
    author: Author,
    readers: Option<Vec<Author>>,
    follows: BTreeMap<String, bool>,
}

#[derive(Debug, PartialEq, Deserialize)]
struct Flat<T> {
    #[serde(flatten)]
    part: T,
}

#[tokio::test]
async fn a_row_has_lists_and_parts() {
    let joined = Timestamp::from_millis(1_795_253_400_120);
    let id = Uuid::from_u128(7);
    let ann = Author { id, name: "[\"ann\"]".into(), joined, following: true, posts: 1 };
    let article = || Article {
        tags: TAGS.map(String::from).into(),
        set: TAGS.map(String::from).into(),
        none: None,
        author: ann.clone(),
        readers: Some(vec![ann.clone()]),
        follows: BTreeMap::from([(ann.name.clone(), true)]),
    };
    for database in Database::both(SCHEMA).await {
        let user =
            rows!("insert into users values ($1, $2, $3, $4, 1)", id, ann.name, joined, true);
        database.write(user).await.expect("written");
        let tags = TAGS.iter().map(|tag| rows!("insert into tags values (1, $1)", tag));
        database.write(tags.collect()).await.expect("written");

        let fields =
            "'id', id, 'name', name, 'joined', joined, 'following', following, 'posts', posts";
        let in_sqlite = format!(
            "select (select json_group_array(tag) from tags) as tags,
                    (select json_group_array(tag) from tags) as \"set\", null as none,
                    json_object({fields}) as author,
                    (select json_group_array(json_object({fields})) from users) as readers,
                    (select json_group_object(name, following) from users) as follows
             from users"
        );
        let in_postgres = |list: &str, object: &str| {
            in_sqlite
                .replace("json_group_array", list)
                .replace("json_group_object", "json_object_agg")
                .replace("json_object(", object)
        };
        let queries = if database.is_postgres() {
            vec![
                in_postgres("json_agg", "json_build_object("),
                in_postgres("jsonb_agg", "jsonb_build_object("),
                in_postgres("array_agg", "jsonb_build_object("),
            ]
        } else {
            vec![in_sqlite]
        };
        let table = &database.table;
        for sql in queries {
            assert_eq!(table.rows(&sql, ()).await, Ok(vec![article()]), "{sql}");
            // In a flattened part, only whole columns are converted.
            if sql.contains("array_agg(jsonb") {
                let read = table.rows::<Flat<Option<Article>>>(&sql, ()).await;
                let error = read.expect_err("its items are texts").to_string();
                assert!(
                    error.contains("column `readers`") && error.contains("json_agg"),
                    "{error}"
                );
            }
            let sql = if database.is_postgres() {
                sql.replace("array_agg(jsonb", "jsonb_agg(jsonb")
            } else {
                sql.replace(", following", ", json(iif(following, 'true', 'false'))")
            };
            assert_eq!(table.rows(&sql, ()).await, Ok(vec![Flat { part: article() }]), "{sql}");
        }
        let users = table.rows("select * from users", ()).await;
        assert_eq!(users, Ok(vec![Flat { part: ann.clone() }]));
    }
}

#[tokio::test]
async fn a_list_is_a_value_of_a_fold_and_of_a_query() {
    for database in Database::both(SCHEMA).await {
        let insert = |article: u32, tags: &[&str]| {
            if database.is_postgres() {
                rows!("insert into tags select $1, unnest($2::text[])", article, tags)
            } else {
                rows!("insert into tags select $1, value from json_each($2)", article, tags)
            }
        };
        database.write(insert(0, &TAGS).and(insert(0, &[]))).await.expect("written");
        // PostgreSQL runs so many statements as one block.
        let many = (1..40).map(|article| insert(article, &TAGS));
        database.write(many.collect()).await.expect("written");

        let conditions: &[_] = if database.is_postgres() {
            &["article = any($1)", "article in (select json_array_elements_text($1)::int)"]
        } else {
            &["article in (select value from json_each($1))"]
        };
        for condition in conditions {
            let sql = format!("select tag from tags where {condition}");
            let tags = database.table.rows::<String>(&sql, (vec![0, 39],)).await;
            assert_eq!(tags.expect("read"), TAGS.repeat(2), "{sql}");
        }

        let bytes = rows!("insert into tags values (1, $1)", vec![vec![1_u8]]);
        let error = database.write(bytes).await.expect_err("JSON has no bytes").to_string();
        assert!(error.contains("list") && error.contains("bytes"), "{error}");
    }
}

#[tokio::test]
async fn arrays_of_postgres_keep_their_items() {
    let database = Database::postgres(SCHEMA).await;
    let lists = (
        vec![Some(Uuid::from_u128(7)), None],
        vec![Timestamp::from_millis(1_795_253_400_120)],
        vec![vec![0_u8, 255], Vec::new()],
        vec![vec![1_i64, 2], vec![3, 4]],
        vec![true, false],
        Vec::<f64>::new(),
    );
    let sql =
        "select $1::uuid[], $2::timestamptz[], $3::bytea[], $4::int8[], $5::bool[], $6::float8[]";
    assert_eq!(database.table.row(sql, lists.clone()).await, Ok(Some(lists)));

    let today = rows!("insert into tags values (1, ($1::date[])[1])", ["today"]);
    let error = database.write(today).await.expect_err("it varies").to_string();
    assert!(error.contains("depends on the clock"), "{error}");
}
