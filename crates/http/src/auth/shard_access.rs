//! Authenticates the calls between the shards of one program by a secret that they share.

use axum::http::request::Parts;

use crate::AdminToken;
use crate::auth::access::AccessError;

/// The shards that may call a node of the launcher, and their secrets.
#[doc(hidden)]
#[derive(Clone, Debug)]
pub struct ShardAccess {
    pub(crate) names: Vec<String>,
    secrets: Vec<AdminToken>,
}

impl ShardAccess {
    pub(crate) const PATH: &str = "/catga/shards/{caller}/catga/call/{name}";

    /// # Errors
    /// When a secret is too short.
    pub fn new(names: &[String], secrets: &[&str]) -> Result<Self, &'static str> {
        let secrets: Result<_, _> = secrets.iter().map(|secret| AdminToken::new(secret)).collect();
        let secrets = secrets.map_err(|_| "a secret needs at least 16 bytes")?;
        Ok(Self { names: names.to_vec(), secrets })
    }

    /// The URLs for the `HttpCalls` of the shard `caller` to these `nodes`.
    pub fn urls(nodes: &str, caller: &str) -> String {
        let nodes = nodes.split(',').flat_map(str::split_whitespace);
        let urls = nodes.map(|url| format!("{}/catga/shards/{caller}", url.trim_end_matches('/')));
        urls.collect::<Vec<_>>().join(",")
    }

    /// `url` without the path that [`urls`](Self::urls) adds.
    pub(crate) fn node_of(url: &str) -> &str {
        url.split_once("/catga/shards/").map_or(url, |(node, _)| node)
    }

    /// The name of the shard that has sent the request.
    pub(crate) fn caller(&self, head: &Parts) -> Result<String, AccessError> {
        if !self.secrets.iter().any(|secret| secret.verify(&head.headers).is_ok()) {
            let why = "only shards may call here: give all the same `shards.secret`";
            return Err(AccessError::Unauthenticated(why.to_owned()));
        }
        let caller = head.uri.path().rsplit('/').nth(3).unwrap_or_default();
        self.names.iter().find(|name| *name == caller).cloned().ok_or_else(|| {
            AccessError::Denied(format!("`{caller}` is none of the {} shards", self.names.len()))
        })
    }
}
