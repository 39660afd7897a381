use anyhow::{Context, Result};
use catga::http::{Server, Tokens, get};
use serde_json::Value;

use crate::orders::{self, CountOrders};

/// A key set, and tokens that its keys have signed.
const SIGNED: &str = include_str!("../../../crates/http/src/auth/callers/tokens/signed.json");

/// Runs the server as in production, on `PORT`.
pub(super) async fn serve() -> Result<()> {
    let node = orders::start().await?;
    Ok(catga::serve(node, orders::routes()).await?)
}

/// The same, for callers with the [`token`].
pub(super) async fn serve_with_tokens() -> Result<()> {
    let keys = harness::folder()?.join("edge-keys.json");
    std::fs::write(&keys, serde_json::from_str::<Value>(SIGNED)?["jwks"].to_string())?;
    let tokens = Tokens::of("https://login.example", "shop").keys_in(keys);
    Ok(catga::serve(orders::start().await?, orders::routes().callers(tokens)).await?)
}

/// The same with a live query, behind a proxy on this machine.
pub(super) async fn serve_live() -> Result<()> {
    let routes = orders::routes().route("/counts/{customer_id}", get::<CountOrders>().live());
    Ok(Server::new(orders::start().await?, routes).trust_proxies(["127.0.0.1"]).run().await?)
}

pub(super) fn token() -> Result<String> {
    let signed: Value = serde_json::from_str(SIGNED)?;
    Ok(signed["valid"]["RS256"].as_str().context("there is no token")?.to_owned())
}
