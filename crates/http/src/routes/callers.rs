//! The options of routes that concern callers.

use std::net::IpAddr;
use std::sync::Arc;

use axum::Router;
use catga_config::{AnySetting, HttpSettings, SETTINGS, with_origins};
use catga_host::Environment;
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
    callers: Vec<Authentication>,
    ids_are_global: bool,
    is_public: bool,
    has_open_api_page: bool,
    has_open_metrics: bool,
    pub(super) rates: RateOptions,
    pub(super) concurrent_requests: Option<usize>,
}

impl Routes {
    /// Authenticates callers by one kind of credential: [`ApiKeys`](crate::ApiKeys), `Tokens`, `Certificates`, the
    /// program's [own tokens](Authentication::token) or [cookies](Authentication::cookie), or an
    /// [`Authenticator`](crate::Authenticator). Call it once for each kind, file of keys or issuer. The first kind whose credential is in the request decides.
    ///
    /// Every route then needs a caller, unless it is [open](crate::Route::open). OpenAPI needs a caller or the
    /// admin token. Metrics and status need an operator, or a caller with the grant `catga:metrics`. Probes stay open.
    ///
    /// Callers with tenants need a node with `.separate_tenants()`. There a caller without a tenant gets 403, except at
    /// routes that are open, for operators, or for [any tenant](crate::Route::any_tenant).
    ///
    /// A page of another origin can make a browser send a form or an empty `POST` with the user's cookie or certificate
    /// (CSRF). So the server responds 403 if `Sec-Fetch-Site` shows another origin, and the request has no header that
    /// needs a preflight: JSON as its type, `Authorization` or `X-API-Key`.
    ///
    /// ```
    /// # use catga_vocabulary::{Command, Query};
    /// # use catga_http::{ApiKeys, ApiKeysError, Routes, get, post};
    /// # use utoipa::ToSchema;
    /// # fn routes<ShipOrder, GetOrder, GetCatalogue>() -> Result<Routes, ApiKeysError>
    /// # where ShipOrder: Command<Reply = ()> + ToSchema, GetOrder: Query<Reply = String> + ToSchema,
    /// #       GetCatalogue: Query<Reply = String> + ToSchema {
    /// Ok(Routes::new("Shop")
    ///     .callers(ApiKeys::in_file("keys.toml")?)
    ///     .route("/orders/{orderId}", get::<GetOrder>().caller_is("customerId"))
    ///     .route("/orders/{orderId}/ship", post::<ShipOrder>().needs("orders:ship"))
    ///     .route("/catalogue", get::<GetCatalogue>().open()))
    /// # }
    /// ```
    pub fn callers(mut self, authentication: impl Into<Authentication>) -> Self {
        self.access.callers.push(authentication.into());
        self
    }

    /// True if [`callers`](Self::callers) was called. Callers in the settings do not count.
    ///
    /// ```
    /// assert!(!catga_http::Routes::new("Shop").has_callers());
    /// ```
    #[must_use]
    pub fn has_callers(&self) -> bool {
        self.access.has_callers()
    }

    /// Lets a server without [callers](Self::callers) listen beyond this machine: the routes are for anyone who reaches
    /// them, or a proxy or a layer authenticates their clients. `HTTP_PUBLIC=true` says the same without a new build.
    ///
    /// The `Location` of a saga then has a token, without which a client that has no principal gets 404.
    ///
    /// ```
    /// let behind_a_gateway = catga_http::Routes::new("Shop").public();
    /// ```
    pub fn public(mut self) -> Self {
        self.access.is_public = true;
        self
    }

    /// The error if a server at `ip` would be open to other machines, and nothing says that it should.
    pub(crate) fn exposure_fault(&self, ip: IpAddr, http: &HttpSettings) -> Option<String> {
        if ip.to_canonical().is_loopback() || self.has_callers() || self.access.is_public {
            return None;
        }
        match http.public.or_built_in() {
            Ok(true) => None,
            Ok(false) => Some(format!(
                "the server would listen on {ip} and authenticates no callers, so every client that reaches it could \
                 use every route; add `Routes::callers`, or set `http.tokens` or `http.api_keys`. If that is meant, or \
                 a proxy or a layer authenticates, add `Routes::public`, or set HTTP_PUBLIC=true"
            )),
            Err(error) => Some(error.to_string()),
        }
    }

    /// Declares that no two tenants have a caller with the same id, so that [`caller_is`](crate::Route::caller_is)
    /// needs no [`tenant_is`](crate::Route::tenant_is) beside it.
    pub fn ids_are_global(mut self) -> Self {
        self.access.ids_are_global = true;
        self
    }

    /// Applies [`tenant_is`](crate::Route::tenant_is) to every route whose message has `field`, given by its JSON name.
    /// That includes routes that are added later, live queries, and the queries of
    /// [`events_where`](Self::events_where). [`any_tenant`](crate::Route::any_tenant) exempts a route. Call it again if
    /// some messages use another name.
    ///
    /// The node needs `.separate_tenants()`. It is an error at the start if no message has the field. So is a route that
    /// is not exempt, if it
    /// - has the field and is for operators, or is open without a `tenant_is` of its own,
    /// - has the field in a nested type, hidden from its schema, or in another spelling, such as `tenant_id` for `tenant`,
    /// - serves events, and its query lacks the field.
    ///
    /// It does not cover the handlers of [`merge`](Self::merge) or the calls of [`exports`](Self::exports).
    ///
    /// ```
    /// # use catga_vocabulary::Query;
    /// # use catga_http::{Authenticator, Routes, get};
    /// # fn routes<List: Query<Reply = String> + utoipa::ToSchema>(log_in: impl Authenticator) -> Routes {
    /// let of_any = get::<List>().any_tenant().needs("support").operation("ListOf");
    /// Routes::new("Billing")
    ///     .callers(log_in)
    ///     .tenant_field("tenant")
    ///     .route("/invoices", get::<List>())
    ///     .route("/tenants/{tenant}/invoices", of_any)
    /// # }
    /// ```
    pub fn tenant_field(mut self, field: impl Into<String>) -> Self {
        self.tenant_fields.push(field.into());
        self
    }

    /// Serves the OpenAPI documents and `/swagger-ui` without a credential, also on a server with [callers](Self::callers).
    /// A browser needs that for Swagger UI.
    pub fn open_api_page(mut self) -> Self {
        self.access.has_open_api_page = true;
        self
    }

    /// As [`open_api_page`](Self::open_api_page), and also opens `/metrics` and `/cluster/status`. Any client then
    /// reads how many commands the service handles, and the addresses of its members.
    pub fn open_pages(mut self) -> Self {
        self.access.has_open_metrics = true;
        self.open_api_page()
    }

    /// Limits the requests to all routes together per caller, or per address for anonymous requests. Further requests
    /// get 429 with `Retry-After`. Each node counts independently. Probes and operators are not limited.
    ///
    /// [`rate_per_tenant`](Self::rate_per_tenant) and [`total_rate`](Self::total_rate) limit several clients together.
    pub fn rate(mut self, rate: Rate) -> Self {
        self.access.rates.all = Some(rate);
        self
    }

    /// As [`rate`](Self::rate), for the callers of each tenant together. It needs callers with tenants. Guests and
    /// callers without a tenant do not count.
    ///
    /// A request does not count if its caller's own rate refuses it. Set that rate too, or one caller can use up the
    /// rate of its tenant.
    ///
    /// ```
    /// # use catga_http::{Authenticator, Rate, Routes};
    /// # fn routes(log_in: impl Authenticator) -> Routes {
    /// Routes::new("Billing").callers(log_in).rate(Rate::per_second(20)).rate_per_tenant(Rate::per_second(200))
    /// # }
    /// ```
    pub fn rate_per_tenant(mut self, rate: Rate) -> Self {
        self.access.rates.per_tenant = Some(rate);
        self
    }

    /// Limits the wrong credentials of each address: 10 in a second, with a burst of 100. Beyond that, the address
    /// gets 429, except for valid API keys and for tokens that this node has verified before.
    ///
    /// If your own authenticator has refused that many credentials, the server stops calling it for the address. Valid
    /// sessions then get 429 too. So do requests without a credential, except with [`Authentication::token`].
    ///
    /// A handler of [`merge_open`](Self::merge_open) or [`fallback_open`](Self::fallback_open) still runs, unless it
    /// takes `Caller` or `Option<Caller>`. So if a webhook checks a token of its own, limit guesses with
    /// [`rate`](Self::rate).
    pub fn failed_authentications(mut self, rate: Rate) -> Self {
        self.access.rates.failures = Some(rate);
        self
    }

    /// As [`merge`](Self::merge), for routes that need no caller. A wrong credential is rejected only by handlers
    /// that take a [`Caller`](crate::Caller), so a login page loads after a session has ended.
    ///
    /// For a request without a caller, a key that a handler sets belongs to all guests, and not to the program.
    pub fn merge_open(mut self, router: Router<Node>) -> Self {
        self.open_others.push(router);
        self
    }

    /// The errors in the settings of callers and rates.
    pub(crate) fn access_faults(mut self, http: &HttpSettings) -> Vec<String> {
        let mut faults = self.access.apply(http);
        faults.extend(self.grant_claims_fault(None));
        if let Ok(Some(ip)) = http.bind.get() {
            faults.extend(self.exposure_fault(ip, http));
        }
        faults
    }

    /// The ids of the API keys without a tenant, in the files in which other keys have one.
    #[doc(hidden)]
    pub fn keys_without_tenant(mut self, variables: &Environment) -> Vec<Arc<str>> {
        // `check_settings` reports the errors.
        self.access.apply(&SETTINGS.http.read(variables));
        let files = self.access.callers.iter().filter_map(Authentication::api_keys);
        files.flat_map(|keys| keys.ids_without_tenant().unwrap_or_default()).collect()
    }

    /// The error if a route or an operator needs a grant, and the program has not said where a token has its grants.
    pub(super) fn grant_claims_fault(&self, operator_grant: Option<&String>) -> Option<String> {
        let of_messages = self.routes.iter().map(|route| &route.operation.policy);
        let policies = of_messages.chain(self.events.iter().map(|events| &events.policy));
        let of_routes = policies.flat_map(|policy| &policy.grants).chain(operator_grant);
        let of_exports = self.exports.map(|_| APPLICATION_GRANT);
        let grant = of_routes.map(String::as_str).chain(of_exports).next()?;
        callers::lacks_grant_claims(&self.access.callers).then(|| {
            format!(
                "a route needs the grant `{grant}`, and the tokens have no claim for grants; name it with \
                 `.grants_only_in(\"roles\")`, or set `http.tokens.only_grant_claims = [\"roles\"]`. Name `scope` only \
                 if the issuer checks who may ask for each scope"
            )
        })
    }

    /// Applies the callers and the rates in the configuration of `node`, if it has one.
    pub(crate) fn configured(mut self, node: &Node) -> Result<Self, Vec<String>> {
        let Some(settings) = node.configured_settings() else { return Ok(self) };
        let faults = self.access.apply(&settings.http);
        if faults.is_empty() { Ok(self) } else { Err(faults) }
    }
}

impl AccessOptions {
    pub(super) fn has_callers(&self) -> bool {
        !self.callers.is_empty()
    }

    /// Applies the settings of callers and rates, and returns their errors.
    fn apply(&mut self, http: &HttpSettings) -> Vec<String> {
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
            settings.iter().any(|it| it.is_set()).then(|| with_origins(text, settings))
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
        if has_calls && callers.as_ref().is_some_and(|it| it.has_prefix(APPLICATION_PREFIX)) {
            faults.push(format!(
                "the prefix `{APPLICATION_PREFIX}` is reserved for calls between applications; give the callers \
                 another one"
            ));
        }
        let reads_certificates = callers.as_ref().is_some_and(Callers::reads_certificates);
        if reads_certificates != settings.tls.as_ref().is_some_and(|tls| tls.verifies_clients()) {
            let of_setting = of_settings(CA_WITHOUT_CERTIFICATES, &[&http.tls_client_ca]);
            faults.push(String::from(if reads_certificates { "`Certificates` needs the CAs of the clients; add `Server::tls` with `Https::clients`" } else { of_setting.as_deref().unwrap_or(
                    "`Https::clients` has no effect; add `.callers(Certificates::new())` to the routes",
                ) }));
        }
        let unless =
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
            api_page: unless(self.has_open_api_page, Audience::CallersAndOperators),
            metrics: unless(self.has_open_metrics, Audience::Monitors),
            findings: FindingStore::new(node.host().clone()),
        })
    }
}
