//! `If-Match` and its relatives.

use catga::prelude::*;
use catga_http::{Route, Routes, get, post, put};
use futures_util::future::join_all;
use utoipa::ToSchema;

use crate::admin::TOKEN;
use crate::client::Headers;
use crate::store::{Draw, Served, Track, WhoAmI, builder};

#[derive(Command, Serialize, Deserialize, ToSchema)]
#[command(name = "page.edit", error = Changed)]
struct Edit {
    title: String,
    version: Option<u64>,
}

#[derive(Query, Serialize, Deserialize, ToSchema)]
#[query(name = "page.count", reply = u64)]
struct CountEdits {}

#[derive(Debug, DomainError, Serialize, Deserialize, thiserror::Error)]
enum Changed {
    #[error("the page has changed")]
    #[rejection(code = "page.changed", kind = Conflict)]
    Page,
}

#[derive(Event, Serialize, Deserialize)]
#[event(name = "page.edited", stream = Page, key = title)]
struct Edited {
    title: String,
}

#[derive(Clone, Default)]
struct Page;

#[aggregate(name = "page")]
impl Page {
    fn edited(&mut self, _: &Edited) {}
}

#[derive(Debug, Default, Serialize, Deserialize)]
struct Edits(u64);

#[projection(name = "edits", version = 1)]
impl Edits {
    fn edited(&mut self, _: &Edited) {
        self.0 += 1;
    }
}

struct Wiki(View<Edits>);

#[service]
impl Wiki {
    async fn edit(&self, edit: Edit, tx: &mut Tx) -> Answer<(), Changed> {
        let version = tx.load::<Page>(&edit.title).await?.map_or(0, |page| page.version());
        if edit.version.is_some_and(|expected| expected != version) {
            return Err(Changed::Page.into());
        }
        tx.append(Edited { title: edit.title });
        Ok(())
    }

    async fn count(&self, _: CountEdits) -> Answer<u64> {
        Ok(self.0.read(|edits| edits.0)?)
    }
}

fn edit(field: &str) -> Route<Edit> {
    put::<Edit>().if_match(field, |error| matches!(error, Changed::Page))
}

async fn wiki() -> Served {
    let routes = Routes::new("Wiki")
        .route("/pages/{title}", edit("version"))
        .route("/forced/{title}", put::<Edit>().operation("Force"))
        .route("/edits", get::<CountEdits>().versioned(|edits| *edits))
        .route("/me", get::<WhoAmI>());
    Served::start_with(builder().service(|n| Wiki(n.projection())), routes, |it| it).await
}

async fn tag(served: &Served, path: &str) -> String {
    served.get(path, &[]).await.header("etag").expect("a query has one").to_owned()
}

#[tokio::test]
async fn of_the_commands_with_one_tag_only_one_runs_and_its_retry_succeeds() {
    let served = wiki().await;
    let put = async |headers: Headers<'_>, body| served.send("PUT /pages/a", headers, body).await;
    assert_eq!(put(&[("if-none-match", "*")], "").await.status, 204);
    assert_eq!(put(&[("if-none-match", "*")], "").await.status, 412);
    let first = tag(&served, "/edits").await;
    let edit = async |key| put(&[("if-match", &first), ("idempotency-key", key)], "").await.status;
    let keys = ["a", "b", "c", "d"];
    let statuses = join_all(keys.map(&edit)).await;
    assert_eq!(statuses.iter().filter(|it| **it == 412).count(), 3, "{statuses:?}");
    assert_eq!(join_all(keys.map(&edit)).await, statuses);
    assert_eq!(served.get("/edits", &[]).await.json(), 2);

    let stale = put(&[("if-match", &first)], "").await;
    assert_eq!(stale.problem(), (412, "the page has changed".into()));
    assert_eq!(put(&[], r#"{"version":1}"#).await.status, 409);
    let second = tag(&served, "/edits").await;
    let (status, detail) = put(&[("if-match", &second)], r#"{"version":1}"#).await.problem();
    assert!(status == 400 && detail.contains("the precondition says `2`"), "{detail}");
    assert_eq!(put(&[("if-match", &second)], r#"{"version":2}"#).await.status, 204);
}

#[tokio::test]
async fn no_change_is_made_under_a_precondition_that_is_not_evaluated() {
    let served = wiki().await;
    let (current, bearer) = (tag(&served, "/edits").await, format!("Bearer {TOKEN}"));
    let (weak, date) = (format!("W/{current}"), "Thu, 01 Jan 1970 00:00:00 GMT");
    for header in [
        ("if-match", "*"),
        ("if-match", ""),
        ("if-match", &weak),
        ("if-match", &format!("{current}, \"1-v7\"")),
        ("if-none-match", "\"1\""),
        ("if-unmodified-since", date),
    ] {
        for line in ["PUT /pages/a", "PUT /forced/a", "POST /cluster/passes"] {
            let got = served.send(line, &[header, ("authorization", &bearer)], "").await;
            assert_eq!(got.json()["code"], "precondition-failed", "{line} {header:?}");
        }
    }
    assert_eq!(served.send("PUT /forced/a", &[("if-match", &current)], "").await.status, 412);
    assert_eq!(served.get("/edits", &[]).await.json(), 0);
    let ignored =
        [("if-match", &*current), ("if-unmodified-since", date), ("if-modified-since", date)];
    assert_eq!(served.send("PUT /pages/a", &ignored, "").await.status, 204);
}

#[tokio::test]
async fn a_query_compares_if_match_strongly_and_first() {
    let served = wiki().await;
    let (strong, weak) = (tag(&served, "/edits").await, tag(&served, "/me").await);
    for (path, headers, status) in [
        ("/edits", &[("if-match", &*format!("\"a,*,b\", {strong}"))][..], 200),
        ("/edits", &[("if-match", "\"a,*,b\""), ("if-none-match", &strong)], 412),
        ("/edits", &[("if-match", "*"), ("if-none-match", &format!("W/{strong}"))], 304),
        ("/me", &[("if-match", &weak)], 412),
        ("/me", &[("if-match", &weak[2..])], 412),
        ("/me", &[("if-unmodified-since", "Thu, 01 Jan 1970 00:00:00 GMT")], 200),
    ] {
        assert_eq!(served.get(path, headers).await.status, status, "{path} {headers:?}");
    }
}

#[tokio::test]
async fn a_route_that_cannot_pass_the_version_on_prevents_the_start() {
    let routes = Routes::new("")
        .route("/a/{title}", edit("title"))
        .route("/b/{title}/{version}", edit("version").operation("B"))
        .route("/c", post::<Draw>().if_match("version", |_| true))
        .route("/d", post::<Track>().if_match("order", |_| true));
    let error = routes.into_router(wiki().await.node).expect_err("invalid").to_string();
    for fault in ["field `title`", "the path or the caller", "field `version`", "a saga has no"] {
        assert!(error.contains(fault), "{fault}: {error}");
    }
}
