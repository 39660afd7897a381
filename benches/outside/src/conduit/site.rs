//! A node of Conduit, filled through its API. Sites differ only in the number of their articles.

use std::path::Path;

use anyhow::{Context, Result};
use harness::connection::Connection;
use serde_json::{Value, json};
use tempfile::TempDir;
use tokio::task::JoinSet;

use crate::process::{NodeProcess, temporary_dir};

/// Each author writes an equal share of the articles. The reader has as many favourites as an author has articles.
pub(super) const AUTHORS: u64 = 50;

/// The authors whom the reader follows.
pub(super) const FOLLOWED: u64 = 10;

/// Each tag has an equal share of the articles.
pub(super) const TAGS: u64 = 10;

pub(super) struct Site {
    pub(super) node: NodeProcess,
    pub(super) articles: u64,
    /// The token of the reader.
    pub(super) reader: String,
    _dir: TempDir,
}

impl Site {
    /// `articles` must be a multiple of `AUTHORS * TAGS`.
    pub(super) async fn with_articles(program: &Path, articles: u64) -> Result<Self> {
        let dir = temporary_dir()?;
        let node = NodeProcess::without_orders(program, dir.path()).await?;
        let mut connection = Connection::open(node.address).await?;
        let reader = register(&mut connection, "reader").await?;
        let mut authors = Vec::new();
        for number in 0..AUTHORS {
            let token = register(&mut connection, &format!("author{number}")).await?;
            authors.push(Author { number, token, reader: reader.clone() });
        }
        for number in 0..FOLLOWED {
            let path = format!("/api/profiles/author{number}/follow");
            post(&mut connection, &path, Some(&reader), &json!({})).await?;
        }
        let mut writing = JoinSet::new();
        for author in authors {
            writing.spawn(author.write(Connection::open(node.address).await?, articles / AUTHORS));
        }
        writing.join_all().await.into_iter().collect::<Result<()>>()?;
        Ok(Self { node, articles, reader, _dir: dir })
    }
}

struct Author {
    number: u64,
    token: String,
    /// The token of the reader.
    reader: String,
}

impl Author {
    async fn write(self, mut connection: Connection, articles: u64) -> Result<()> {
        for number in 0..articles {
            let article = json!({"article": {
                "title": format!("Article {number} of author {}", self.number),
                "description": "What the article is about",
                "body": "A sentence of the article. ".repeat(40),
                "tagList": [format!("tag{}", number % TAGS)],
            }});
            let reply = post(&mut connection, "/api/articles", Some(&self.token), &article).await?;
            if number % AUTHORS == self.number {
                let slug =
                    reply["article"]["slug"].as_str().context("an article without a slug")?;
                let path = format!("/api/articles/{slug}/favorite");
                post(&mut connection, &path, Some(&self.reader), &json!({})).await?;
            }
        }
        Ok(())
    }
}

/// Returns the token of a new user.
async fn register(connection: &mut Connection, name: &str) -> Result<String> {
    let email = format!("{name}@example.com");
    let user = json!({"user": {"username": name, "email": email, "password": "open sesame"}});
    let reply = post(connection, "/api/users", None, &user).await?;
    Ok(reply["user"]["token"].as_str().context("a user without a token")?.to_owned())
}

async fn post(
    connection: &mut Connection,
    path: &str,
    token: Option<&str>,
    body: &Value,
) -> Result<Value> {
    let request = request(&format!("POST {path}"), token, &body.to_string());
    Ok(serde_json::from_slice(connection.call(request.as_bytes()).await?.body)?)
}

/// `line` is a method and a path.
pub(super) fn request(line: &str, token: Option<&str>, body: &str) -> String {
    let caller = token.map(|token| format!("authorization: Token {token}\r\n")).unwrap_or_default();
    format!(
        "{line} HTTP/1.1\r\nhost: localhost\r\n{caller}content-type: application/json\r\n\
         content-length: {}\r\n\r\n{body}",
        body.len()
    )
}
