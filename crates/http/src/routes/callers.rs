//! Checks the options of routes that concern callers, and starts their authentication.

use std::sync::Arc;

use catga_config::{AnySetting, HttpSettings, SETTINGS, with_origins};
use catga_runtime::{APPLICATION_PREFIX, FindingStore, Node};

use super::{RouteSettings, Routes};
use crate::auth::access::{APPLICATION_GRANT, Access, Audience, NEEDS_CALLERS};
use crate::auth::callers;
use crate::auth::callers::Callers;
use crate::auth::passes::Passes;
use crate::auth::rates::{RateLimiter, RateOptions};
use crate::auth::slots::Slots;
use crate::{Authentication, Rate};

const FAILURES_WITHOUT_CALLERS: &str = "`http.failed_authentications` has no effect without callers; set \
                                        `http.tokens` or `http.api_keys`, or remove the setting";
const CA_WITHOUT_CERTIFICATES: &str = "`http.tls_client_ca` has no effect, since the program has no \
                                       `.callers(Certificates::new())`; remove the setting";

#[derive(Default)]
pub(super) struct AccessOptions {
    pub(super) callers: Vec<Authentication>,
    pub(super) ids_are_global: bool,
    pub(super) is_public: bool,
    pub(super) has_open_api_page: bool,
    pub(super) has_open_metrics: bool,
    pub(super) rates: RateOptions,
    pub(super) concurrent_requests: Option<usize>,
}

/// The error if a route or an operator needs a grant, and the program has not said where a token has its grants.
pub(super) fn grant_claims_fault(
    routes: &Routes,
    operator_grant: Option<&String>,
) -> Option<String> {
    let of_routes = routes.policies().flat_map(|policy| &policy.grants).chain(operator_grant);
    let of_exports = routes.exports.map(|_| APPLICATION_GRANT);
    let grant = of_routes.map(String::as_str).chain(of_exports).next()?;
    callers::lacks_grant_claims(&routes.access.callers).then(|| {
            format!(
                "a route needs the grant `{grant}`, and the tokens have no claim for grants; name it with \
                 `.grants_only_in(\"roles\")`, or set `http.tokens.only_grant_claims = [\"roles\"]`. Name `scope` only \
                 if the issuer checks who may ask for each scope"
            )
        })
}

impl AccessOptions {
    pub(super) fn has_callers(&self) -> bool {
        !self.callers.is_empty()
    }

    /// Applies the settings of callers and rates, and returns their errors.
    pub(super) fn apply(&mut self, http: &HttpSettings) -> Vec<String> {
        let mut faults = callers::configure(&mut self.callers, http);
        faults.extend(self.rates.apply(http).err().map(|error| error.to_string()));
        faults
    }

    /// Starts the authentication, and adds its errors to `faults`.
    pub(super) fn start(
        self,
        node: &Node,
        settings: &RouteSettings,
        has_layers: bool,
        faults: &mut Vec<String>,
    ) -> Arc<Access> {
        let has_callers = self.has_callers();
        // An error names the setting in place of the method, if a setting has caused it.
        let http = node.configured_settings().map_or(&SETTINGS.http, |settings| &settings.http);
        let of_settings = |text: &str, settings: &[&AnySetting]| {
            settings.iter().any(|setting| setting.is_set()).then(|| with_origins(text, settings))
        };
        let mut check = |is_wrong: bool, fault: &str| faults.extend(is_wrong.then(|| fault.into()));
        check(
            has_callers && settings.principal.is_some(),
            "`Routes::callers` replaces `Routes::principal`; remove one",
        );
        check(
            has_callers && node.cluster().trusts_network(),
            "`Routes::callers` needs authenticated peers: with `trust_network`, any client can join \
             the cluster, also through a proxy, and act as any caller; set CLUSTER_SECRET or TLS",
        );
        check(
            !has_callers && settings.operator_grant.is_some(),
            &format!("`Server::operators` {NEEDS_CALLERS}"),
        );
        check(
            !has_callers && self.rates.failures.is_some(),
            &of_settings(FAILURES_WITHOUT_CALLERS, &http.failed_authentications.all())
                .unwrap_or_else(|| format!("`Routes::failed_authentications` {NEEDS_CALLERS}")),
        );
        check(
            !has_callers && self.rates.per_tenant.is_some(),
            &format!("`Routes::rate_per_tenant` {NEEDS_CALLERS}"),
        );
        check(
            self.concurrent_requests == Some(0),
            "`Routes::concurrent_requests(0)` admits no request; the limit must be at least 1",
        );
        let rates = [self.rates.all, self.rates.per_tenant, self.rates.total, self.rates.failures];
        faults.extend(rates.into_iter().flatten().filter_map(Rate::fault));
        if settings.principal.is_some() && node.cluster().trusts_network() {
            tracing::warn!(
                "with `trust_network`, any client can join the cluster, also through a proxy, and act as any \
                 principal; set CLUSTER_SECRET or TLS"
            );
        }
        let callers = has_callers.then(|| Callers::start(self.callers, node, faults));
        let has_calls = node.exports().has_calls();
        if has_calls
            && callers.as_ref().is_some_and(|callers| callers.has_prefix(APPLICATION_PREFIX))
        {
            faults.push(format!(
                "the prefix `{APPLICATION_PREFIX}` is reserved for calls between applications; give the callers \
                 another one"
            ));
        }
        let reads_certificates = callers.as_ref().is_some_and(Callers::reads_certificates);
        if reads_certificates != settings.tls.as_ref().is_some_and(|tls| tls.verifies_clients()) {
            let of_setting = of_settings(CA_WITHOUT_CERTIFICATES, &[&http.tls_client_ca]);
            let fault = if reads_certificates {
                "`Certificates` needs the CAs of the clients; add `Server::tls` with `Https::clients`"
            } else {
                of_setting.as_deref().unwrap_or(
                    "`Https::clients` has no effect; add `.callers(Certificates::new())` to the routes",
                )
            };
            faults.push(fault.to_owned());
        }
        let audience =
            |is_open: bool, closed| if has_callers && !is_open { closed } else { Audience::Anyone };
        Arc::new(Access {
            rates: RateLimiter::new(node.host(), self.rates, settings.proxies.clone()),
            slots: self.concurrent_requests.map(|most| Slots::start(node, most)),
            host: Arc::clone(node.host()),
            tracer: node.tracer().cloned(),
            fault_texts: node.fault_texts(),
            callers,
            admin_token: settings.admin.clone(),
            passes: Arc::new(Passes::new(node)),
            operator_grant: settings.operator_grant.clone(),
            ids_are_global: self.ids_are_global,
            knows_callers: has_callers || settings.principal.is_some(),
            is_public: self.is_public || settings.is_public,
            has_tenants: node.has_tenants(),
            has_layers,
            hides_reasons: settings.hides_reasons,
            has_calls,
            principal: settings.principal.clone(),
            api_page: audience(self.has_open_api_page, Audience::CallersAndOperators),
            metrics: audience(self.has_open_metrics, Audience::Monitors),
            findings: FindingStore::new(node.host().clone()),
        })
    }
}
