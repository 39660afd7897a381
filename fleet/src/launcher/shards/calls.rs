//! Makes the transports from one shard to all.

use std::error::Error;
use std::sync::Arc;

use catga::Config;
use catga::applications::transport::CallTransport;
use catga::applications::{HttpCalls, MemoryCalls, nats_by_variables};
use catga::http::ShardAccess;

use super::Shard;
use super::section::Section;

pub(super) struct ShardCalls {
    pub(super) own: Shard,
    /// By the number of the callee.
    pub(super) to: Vec<Arc<dyn CallTransport>>,
    /// Set if the calls arrive over HTTP.
    pub(super) access: Option<ShardAccess>,
}

type Made = Result<ShardCalls, Box<dyn Error>>;

impl ShardCalls {
    /// For `check`, which must reach no running shard.
    pub(super) fn unconnected(own: Shard, names: &[String]) -> Self {
        let calls = Arc::new(MemoryCalls::new().of(&own.name));
        Self::shared(own, names, calls)
    }

    pub(super) fn over_nats(own: Shard, names: &[String], section: &Section) -> Made {
        let given = section.nats.iter().map(|(name, it)| (format!("nats__{name}"), it.expose()));
        let config = Config::loader().text("").variables(given).load()?;
        let calls = nats_by_variables(config.variables(), &own.name, false)?;
        calls.check()?;
        Ok(Self::shared(own, names, calls.into()))
    }

    pub(super) fn over_http(own: Shard, names: &[String], section: &Section) -> Made {
        let secret = section.secret.as_ref().ok_or(
            "set `shards.secret` (SHARDS__SECRET) to the same value on all shards, or set `shards.nats.url`",
        )?;
        let secrets = section.other_secret.iter().chain([secret]).map(|it| it.expose());
        let access = Some(ShardAccess::new(names, &secrets.collect::<Vec<_>>())?);
        let mut to = Vec::<Arc<dyn CallTransport>>::new();
        for urls in urls_of(names, &section.urls)? {
            let calls = HttpCalls::new(ShardAccess::urls(&urls, &own.name));
            let calls = section.tls_ca.iter().fold(calls.api_key(secret.expose()), HttpCalls::ca);
            calls.check()?;
            to.push(Arc::new(calls));
        }
        Ok(Self { own, to, access })
    }

    fn shared(own: Shard, names: &[String], calls: Arc<dyn CallTransport>) -> Self {
        let to = vec![calls.clone(); names.len()];
        Self { own: Shard { nats: Some(calls), ..own }, to, access: None }
    }
}

/// The URLs of each shard.
fn urls_of(names: &[String], given: &[String]) -> Result<Vec<String>, &'static str> {
    match given.iter().filter(|url| url.contains("{shard}")).count() {
        0 if given.len() == names.len() => Ok(given.to_vec()),
        patterns @ 1.. if patterns == given.len() => {
            Ok(names.iter().map(|name| given.join(",").replace("{shard}", name)).collect())
        }
        _ => Err("`shards.urls` (SHARDS__URLS) needs one item for each shard, or URLs such as \
                  http://{shard}:5001, where {shard} stands for its name"),
    }
}
