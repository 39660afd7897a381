//! Rate limits for callers, for tenants, for addresses, and for all of them together. Each node counts independently.

mod buckets;
#[cfg(test)]
mod fuzz;
mod proxies;

use std::error::Error;
use std::net::IpAddr;
use std::sync::Arc;
use std::sync::atomic::{AtomicU32, Ordering};

use axum::http::request::Parts;
use catga_config::{HttpSettings, RateSettings, with_origins};
use catga_host::Host;
pub use catga_runtime::Rate;
use catga_runtime::{Node, StartFault};

use self::buckets::{Buckets, Limit};
pub(crate) use self::proxies::{EXPECTED_PROXY, Network, Proxies};
use crate::Principal;
use crate::auth::access::AccessError;

/// The default for the failed authentications of one address.
const FAILURES: Rate = Rate::per_second(10).burst(100);

/// The rates of a server as a whole.
#[derive(Clone, Copy, Debug, Default)]
pub(crate) struct RateOptions {
    pub(crate) all: Option<Rate>,
    pub(crate) per_tenant: Option<Rate>,
    pub(crate) total: Option<Rate>,
    pub(crate) failures: Option<Rate>,
}

/// The limits against which a request to one route counts, apart from the total.
#[derive(Clone, Debug, Default)]
pub(crate) struct RouteLimits {
    /// Each caller or address has its own buckets.
    per_client: Vec<Limit>,
    /// The callers of a tenant share their buckets.
    per_tenant: Vec<Limit>,
}

impl RouteLimits {
    pub(crate) fn is_empty(&self) -> bool {
        self.per_client.is_empty() && self.per_tenant.is_empty()
    }

    pub(crate) fn limits_tenants(&self) -> bool {
        !self.per_tenant.is_empty()
    }
}

/// Callers and addresses have separate tables, so that a flood of addresses cannot displace the bucket of a caller.
pub(crate) struct RateLimiter {
    host: Arc<dyn Host>,
    proxies: Proxies,
    /// For all routes together.
    pub(crate) of_all_routes: RouteLimits,
    /// For all routes and all clients together.
    pub(crate) total: Option<Limit>,
    /// For credentials that were wrong in a costly check. Only these can stop the checks for a whole address.
    failures: Limit,
    /// For all other wrong credentials, such as a revoked key that a forgotten program still sends.
    cheap_failures: Limit,
    /// The number of limits per client, which is also the next id.
    client_limits: AtomicU32,
    /// As `client_limits`, per tenant.
    tenant_limits: AtomicU32,
    /// By id and tenant.
    callers: Arc<Buckets<CallerKey>>,
    tenants: Arc<Buckets<Arc<str>>>,
    addresses: Arc<Buckets<Option<IpAddr>>>,
    failed: Arc<Buckets<Option<IpAddr>>>,
    /// Has only the bucket of the total, under no address.
    everyone: Buckets<Option<IpAddr>>,
}

type CallerKey = (Arc<str>, Option<Arc<str>>);

impl RateLimiter {
    pub(crate) fn new(host: &Arc<dyn Host>, options: RateOptions, proxies: Proxies) -> Self {
        let first_limit = |rate: Option<Rate>| Vec::from_iter(rate.map(|rate| Limit::new(0, rate)));
        Self {
            host: Arc::clone(host),
            proxies,
            of_all_routes: RouteLimits {
                per_client: first_limit(options.all),
                per_tenant: first_limit(options.per_tenant),
            },
            total: options.total.map(|rate| Limit::new(0, rate)),
            failures: Limit::new(0, options.failures.unwrap_or(FAILURES)),
            cheap_failures: Limit::new(1, options.failures.unwrap_or(FAILURES)),
            client_limits: AtomicU32::new(options.all.is_some().into()),
            tenant_limits: AtomicU32::new(options.per_tenant.is_some().into()),
            callers: Arc::default(),
            tenants: Arc::default(),
            addresses: Arc::default(),
            failed: Arc::default(),
            everyone: Buckets::default(),
        }
    }

    /// Adds limits with buckets of their own to `limits`.
    pub(crate) fn add(
        &self,
        limits: &mut RouteLimits,
        per_client: Option<Rate>,
        per_tenant: Option<Rate>,
    ) {
        let next = |ids: &AtomicU32, rate| Limit::new(ids.fetch_add(1, Ordering::Relaxed), rate);
        limits.per_client.extend(per_client.map(|rate| next(&self.client_limits, rate)));
        limits.per_tenant.extend(per_tenant.map(|rate| next(&self.tenant_limits, rate)));
    }

    /// Counts a request against all `limits`, or against none if one is exhausted.
    ///
    /// The tenant comes last, so a caller beyond its own rate takes nothing from its colleagues.
    pub(crate) fn count(
        &self,
        limits: &RouteLimits,
        caller: Option<&Principal>,
        request: &Parts,
    ) -> Result<(), AccessError> {
        self.count_for_client(&limits.per_client, caller, request)?;
        let Some(tenant) = limited_tenant(limits, caller) else { return Ok(()) };
        let taken = self.tenants.take(&limits.per_tenant, tenant, self.host.now());
        if taken.is_err() {
            self.give_back_to_client(&limits.per_client, caller, request);
        }
        taken.map_err(tenant_exceeded)
    }

    fn count_for_client(
        &self,
        limits: &[Limit],
        caller: Option<&Principal>,
        request: &Parts,
    ) -> Result<(), AccessError> {
        if limits.is_empty() {
            return Ok(());
        }
        let now = self.host.now();
        let (who, taken) = match caller {
            Some(Principal { id, tenant, .. }) => {
                ("caller", self.callers.take(limits, &(id.clone(), tenant.clone()), now))
            }
            None => ("address", self.addresses.take(limits, &self.proxies.client(request), now)),
        };
        taken.map_err(|(rate, wait)| {
            AccessError::RateLimited(format!("this {who} has exceeded its {rate}"), wait)
        })
    }

    /// Undoes a [`count`](Self::count), for a request that a limit of the whole node has refused.
    fn give_back(&self, limits: &RouteLimits, caller: Option<&Principal>, request: &Parts) {
        self.give_back_to_client(&limits.per_client, caller, request);
        if let Some(tenant) = limited_tenant(limits, caller) {
            self.tenants.give_back(&limits.per_tenant, tenant);
        }
    }

    fn give_back_to_client(&self, limits: &[Limit], caller: Option<&Principal>, request: &Parts) {
        if limits.is_empty() {
            return;
        }
        match caller {
            Some(Principal { id, tenant, .. }) => {
                self.callers.give_back(limits, &(id.clone(), tenant.clone()));
            }
            None => self.addresses.give_back(limits, &self.proxies.client(request)),
        }
    }

    /// As [`count`](Self::count), and counts the request against the total too.
    ///
    /// The total is taken last, so a client beyond its own rate takes nothing from the others. A client that the
    /// total refuses gets its own tokens back.
    pub(crate) fn count_with_total(
        &self,
        limits: &RouteLimits,
        caller: Option<&Principal>,
        request: &Parts,
    ) -> Result<(), AccessError> {
        self.count(limits, caller, request)?;
        let taken = self.everyone.take(self.total.as_slice(), &None, self.host.now());
        if taken.is_err() {
            self.give_back(limits, caller, request);
        }
        taken.map_err(total_exceeded)
    }

    /// Undoes [`count_with_total`](Self::count_with_total). If only the client got its tokens back, it could use up the
    /// total with requests that are refused later.
    pub(crate) fn give_back_with_total(
        &self,
        limits: &RouteLimits,
        caller: Option<&Principal>,
        request: &Parts,
    ) {
        self.give_back(limits, caller, request);
        self.everyone.give_back(self.total.as_slice(), &None);
    }

    /// Returns the client address that rate limits use.
    pub(crate) fn address_of(&self, request: &Parts) -> Option<IpAddr> {
        self.proxies.client(request)
    }

    /// Counts an invalid credential. If it `was_checked` after [`check_failures`](Self::check_failures), it may
    /// overdraw the bucket, since many parallel requests can pass that check on the last token.
    ///
    /// # Errors
    /// When its address has sent too many.
    pub(crate) fn count_failure(
        &self,
        request: &Parts,
        was_checked: bool,
    ) -> Result<(), AccessError> {
        let address = self.proxies.client(request);
        let now = self.host.now();
        let limit = if was_checked { self.failures } else { self.cheap_failures };
        let taken = self.failed.take(&[limit], &address, now);
        if taken.is_err() && was_checked {
            self.failed.overdraw(&self.failures, &address);
        }
        taken.map_err(too_many_failures)
    }

    /// Like [`count_failure`](Self::count_failure), before a credential is checked and without counting it.
    pub(crate) fn check_failures(&self, request: &Parts) -> Result<(), AccessError> {
        let address = self.proxies.client(request);
        self.failed.check(&self.failures, &address, self.host.now()).map_err(too_many_failures)
    }

    /// Adds the tables that are in use to the health and the metrics of `node`.
    pub(crate) fn report_to(&self, node: &Node, has_callers: bool) {
        if self.tenant_limits.load(Ordering::Relaxed) > 0 {
            self.tenants.report_to(node, "rate limits of tenants");
        }
        if self.client_limits.load(Ordering::Relaxed) > 0 {
            self.callers.report_to(node, "rate limits of callers");
            self.addresses.report_to(node, "rate limits of addresses");
        }
        if has_callers {
            self.failed.report_to(node, "addresses with failed authentications");
        }
    }
}

/// The tenant of `caller`, if a limit applies to it.
fn limited_tenant<'a>(limits: &RouteLimits, caller: Option<&'a Principal>) -> Option<&'a Arc<str>> {
    if limits.limits_tenants() { caller?.tenant.as_ref() } else { None }
}

fn tenant_exceeded((rate, wait): buckets::RateExceeded) -> AccessError {
    AccessError::RateLimited(format!("the callers of this tenant have exceeded its {rate}"), wait)
}

fn total_exceeded((rate, wait): buckets::RateExceeded) -> AccessError {
    let why = format!("the clients of this node have exceeded its total {rate}");
    AccessError::RateLimited(why, wait)
}

fn too_many_failures((_, wait): buckets::RateExceeded) -> AccessError {
    AccessError::RateLimited("this address has sent too many wrong credentials".to_owned(), wait)
}

impl RateOptions {
    /// # Errors
    /// When the settings are incomplete or contradict each other.
    pub(crate) fn apply(&mut self, http: &HttpSettings) -> Result<(), Box<dyn Error>> {
        self.all = configured_rate(&http.rate, self.all)?.or(self.all);
        let failures =
            configured_rate(&http.failed_authentications, self.failures.or(Some(FAILURES)))?;
        self.failures = failures.or(self.failures);
        Ok(())
    }
}

/// Returns the errors of rate settings that are invalid regardless of the program's options.
pub(crate) fn contradictions(http: &HttpSettings) -> impl Iterator<Item = StartFault> {
    [&http.rate, &http.failed_authentications].into_iter().filter_map(contradiction)
}

fn contradiction(section: &RateSettings) -> Option<StartFault> {
    (section.per_second.is_set() && section.per_minute.is_set()).then(|| StartFault::BadOption {
        option: section_name(section),
        value: with_origins(
            "per second and per minute",
            &[&section.per_second, &section.per_minute],
        ),
        why: "remove `per_second` or `per_minute`".to_owned(),
    })
}

fn section_name(section: &RateSettings) -> &'static str {
    section.burst.path().trim_end_matches(".burst")
}

/// The rate of the section; none if it has no setting. A burst alone changes `former`.
fn configured_rate(
    section: &RateSettings,
    former: Option<Rate>,
) -> Result<Option<Rate>, Box<dyn Error>> {
    if let Some(fault) = contradiction(section) {
        return Err(fault.to_string().into());
    }
    let per_minute = section.per_minute.get()?.map(Rate::per_minute);
    let given = section.per_second.get()?.map(Rate::per_second).or(per_minute);
    match (given.or(former), section.burst.get()?) {
        (_, None) => Ok(given),
        (Some(rate), Some(burst)) => Ok(Some(rate.burst(burst))),
        (None, Some(_)) => {
            let why =
                format!("`{}` needs either `per_second` or `per_minute`", section_name(section));
            Err(with_origins(why, &section.all()).into())
        }
    }
}

#[cfg(test)]
mod tests {
    use std::net::{Ipv4Addr, SocketAddr};

    use axum::extract::ConnectInfo;
    use axum::http::Request;
    use catga_host::TokioHost;

    use super::*;

    #[tokio::test]
    async fn no_number_of_addresses_takes_the_bucket_of_a_caller() {
        let host: Arc<dyn Host> = Arc::new(TokioHost::current());
        let limiter = RateLimiter::new(&host, RateOptions::default(), Proxies::default());
        let mut limits = RouteLimits::default();
        limiter.add(&mut limits, Some(Rate::per_hour(1)), None);
        let (mut request, ()) = Request::new(()).into_parts();
        let rejected = (0..100_010).filter(|number| {
            let address = SocketAddr::from((Ipv4Addr::from_bits(*number), 1));
            request.extensions.insert(ConnectInfo(address));
            limiter.count(&limits, None, &request).is_err()
        });
        assert_ne!(rejected.count(), 0, "the table of addresses is full");
        for id in ["ann", "bob"] {
            assert!(limiter.count(&limits, Some(&Principal::new(id)), &request).is_ok());
        }
    }
}
