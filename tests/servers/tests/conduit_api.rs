//! Other people's tools judge the HTTP interface of `examples/conduit`.
//!
//! The test is here since users copy that example, which therefore cannot depend on this crate.

use anyhow::{Context, Result};
use catga_servers::{ApiCheck, Example};
use serde_json::{Value, json};

/// The operations that need no token, except `LogIn`: the tool guesses no password.
const OF_GUESTS: [&str; 5] =
    ["GetArticle", "GetProfile", "ListArticles", "ListComments", "ListTags"];

const OF_USERS: [&str; 12] = [
    "AddComment",
    "Delete",
    "DeleteComment",
    "Edit",
    "Favorite",
    "Feed",
    "Follow",
    "GetUser",
    "Publish",
    "Unfavorite",
    "Unfollow",
    "UpdateUser",
];

/// A running Conduit, in which Ann has written an article.
struct Site {
    conduit: Example,
    /// The `Authorization` of Ann.
    ann: String,
    slug: String,
}

impl Site {
    fn start() -> Result<Self> {
        let target =
            option_env!("CARGO_TARGET_DIR").context("run `cargo xtask test conduit_api`")?;
        let conduit = Example::start(&[&format!("{target}/suite/conduit"), "--nodes", "1"])?;
        let ann = register(&conduit, "ann")?;
        let slug = publish(&conduit, &ann)?;
        Ok(Self { conduit, ann, slug })
    }

    /// A made-up slug or name gets only 404.
    fn check(&self) -> ApiCheck {
        ApiCheck::of(self.conduit.port())
            .with_value("path.slug", &json!(self.slug))
            .with_value("path.username", &json!("ann"))
            .allowing_status(401)
    }
}

/// Returns the `Authorization` of a new user.
fn register(conduit: &Example, name: &str) -> Result<String> {
    let user = json!({"username": name, "email": format!("{name}@example.com"), "password": "p"});
    let reply = conduit.post("/api/users", None, &json!({"user": user}))?;
    Ok(format!("Token {}", text(&reply["user"]["token"])?))
}

/// Returns the slug of a new article.
fn publish(conduit: &Example, author: &str) -> Result<String> {
    let article = json!({"title": "Tea", "description": "d", "body": "b", "tagList": ["drinks"]});
    let reply = conduit.post("/api/articles", Some(author), &json!({"article": article}))?;
    text(&reply["article"]["slug"])
}

fn text(value: &Value) -> Result<String> {
    Ok(value.as_str().with_context(|| format!("{value} is no text"))?.to_owned())
}

#[test]
fn the_api_is_as_described_for_a_guest() -> Result<()> {
    // The tool makes up tokens, and an address gets 429 after a burst of 100 wrong ones.
    Site::start()?.check().allowing_status(429).with_success_of(&OF_GUESTS).run()
}

#[test]
fn the_api_is_as_described_for_a_user() -> Result<()> {
    let site = Site::start()?;
    let comments = format!("/api/articles/{}/comments", site.slug);
    let comment = json!({"comment": {"body": "Yes"}});
    let deleted = site.conduit.post(&comments, Some(&site.ann), &comment)?;
    site.conduit.post(&comments, Some(&site.ann), &comment)?;
    site.check()
        .with_value("header.Authorization", &json!(site.ann))
        .with_value("path.id", &deleted["comment"]["id"])
        // The other operations still need the first article, and the session that a new password would end.
        .with_value_in("Delete", "path.slug", &json!(publish(&site.conduit, &site.ann)?))
        .with_value_in(
            "UpdateUser",
            "header.Authorization",
            &json!(register(&site.conduit, "bob")?),
        )
        .with_success_of(&OF_GUESTS)
        .with_success_of(&OF_USERS)
        .run()
}
