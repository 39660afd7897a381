//! Counts the open streams of a server and of each client against their limits.

use std::collections::HashMap;
use std::net::IpAddr;
use std::sync::Arc;

use catga_config::{HttpSettings, SETTINGS};
use catga_host::VariableError;

/// The limits of open streams; see the methods of [`Server`](crate::Server).
#[derive(Clone, Copy, Debug)]
pub(crate) struct StreamLimits {
    pub(crate) all: usize,
    pub(crate) per_caller: usize,
    pub(crate) per_address: Option<usize>,
}

impl Default for StreamLimits {
    fn default() -> Self {
        Self {
            all: SETTINGS.http.streams_max.built_in(),
            per_caller: SETTINGS.http.streams_per_caller.built_in(),
            per_address: None,
        }
    }
}

impl StreamLimits {
    pub(crate) fn apply(&mut self, http: &HttpSettings) -> Result<(), VariableError> {
        http.streams_max.assign(&mut self.all)?;
        http.streams_per_caller.assign(&mut self.per_caller)?;
        http.streams_per_address.assign(&mut self.per_address)
    }
}

#[derive(Clone, PartialEq, Eq, Hash)]
pub(super) enum Client {
    /// Its id and tenant.
    Caller(Arc<str>, Option<Arc<str>>),
    Address(IpAddr),
}

pub(super) struct OpenCounts {
    limits: StreamLimits,
    all: usize,
    by_client: HashMap<Client, usize>,
}

impl OpenCounts {
    pub(super) fn new(limits: StreamLimits) -> Self {
        Self { limits, all: 0, by_client: HashMap::new() }
    }

    /// The number of open streams, and their limit.
    pub(super) fn usage(&self) -> (usize, usize) {
        (self.all, self.limits.all)
    }

    pub(super) fn add(&mut self, client: Option<&Client>) -> Result<(), String> {
        if self.all >= self.limits.all {
            let all = self.all;
            return Err(format!(
                "{all} streams are open at this node (`http.streams_max`); try another one"
            ));
        }
        if let Some(client) = client {
            let count = self.by_client.get(client).copied().unwrap_or(0);
            if let Some(limit) = self.limit_reached(client, count) {
                return Err(format!(
                    "this client has {count} open streams at this node ({limit}); close one"
                ));
            }
            self.by_client.insert(client.clone(), count + 1);
        }
        self.all += 1;
        Ok(())
    }

    /// Names the limit that allows a client with `count` streams no further one.
    fn limit_reached(&self, client: &Client, count: usize) -> Option<&'static str> {
        let StreamLimits { all, per_caller, per_address } = self.limits;
        match (client, per_address) {
            (Client::Caller(..), _) => (count >= per_caller).then_some("`http.streams_per_caller`"),
            (Client::Address(_), Some(max)) => (count >= max).then_some(
                "`http.streams_per_address`; clients behind a proxy count as one unless it is in \
                 `http.trusted_proxies`",
            ),
            // An address may be a whole office or a proxy. It only leaves the last tenth to other clients.
            (Client::Address(_), None) => (count >= per_caller && self.all >= all - all / 10)
                .then_some(
                    "the rest of `http.streams_max` is for others; clients behind a proxy count as one unless \
                     it is in `http.trusted_proxies`",
                ),
        }
    }

    pub(super) fn remove(&mut self, client: Option<Client>) {
        self.all -= 1;
        if let Some((client, count @ 2..)) =
            client.and_then(|client| self.by_client.remove_entry(&client))
        {
            self.by_client.insert(client, count - 1);
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_node_has_at_most_1000_streams_and_forgets_clients_without_one() {
        let mut counts = OpenCounts::new(StreamLimits::default());
        let client = |number: u32| Client::Caller(number.to_string().into(), None);
        let opened = (0..1100).filter(|number| counts.add(Some(&client(number / 2))).is_ok());
        assert_eq!(opened.count(), 1000);
        (0..1000).for_each(|number| counts.remove(Some(client(number / 2))));
        assert!(counts.all == 0 && counts.by_client.is_empty());
    }

    #[test]
    fn a_proxy_leaves_a_tenth_of_the_streams_to_other_clients() {
        for (per_address, expected) in [(None, [900, 16]), (Some(990), [990, 10])] {
            let mut counts = OpenCounts::new(StreamLimits { per_address, ..Default::default() });
            let opened = [1, 2].map(|host| {
                let client = Client::Address([10, 0, 0, host].into());
                (0..1000).filter(|_| counts.add(Some(&client)).is_ok()).count()
            });
            assert_eq!(opened, expected);
        }
    }
}
