//! Makes the routers of a server from its routes.

use std::cell::OnceCell;
use std::collections::HashSet;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::sync::Arc;

use axum::Router;
use axum::http::Method;
use catga_host::BoxFuture;
use catga_runtime::Node;

use super::callers::grant_claims_fault;
use super::checks::{at_any_shard, policy_faults, shard_faults, tenant_faults};
use super::drain_gate::{DrainGate, close_connections};
use super::errors::{BodyLayer, styled};
use super::job_route::job_faults;
use super::program_paths::ProgramPaths;
use super::replaced_routes::refuse_retries;
use super::tenant_field::fill_tenant_fields;
use super::{
    ApplyLayer, ErasedRoute, RouteSettings, Routes, exports, fallback, metrics_page, swagger,
};
use crate::admin::who_am_i::About;
use crate::admin::{cluster_status, health};
use crate::auth::access::{Access, Audience, Guard, NEEDS_CALLERS, Policy, guarded, within_slots};
use crate::auth::layer_probe::LayerProbe;
use crate::auth::layer_recheck::LayerRecheck;
use crate::auth::principal::private_for_principals;
use crate::base::middleware::{Next, extension, from_fn, from_fn_with_state};
use crate::connections::{connection_limiter, plain_router, upgrade};
use crate::observer::{self, Observer, observe, observe_layers, own_routes};
use crate::openapi::document;
use crate::openapi::document::BuiltIn;
use crate::openapi::operation::{Handler, Operation};
use crate::openapi::route_path::{path_conflicts, path_faults};
use crate::response::saga_accepted::answer_path;
use crate::response::{reconnect, side_effects};
use crate::routes::endpoint::Endpoint;
use crate::routes::endpoint::cookie::CookieRoute;
use crate::routes::endpoint::live::LiveRoute;
use crate::routes::endpoint::saga::AnswerRoute;
use crate::routes::streams::StreamLimiter;
use crate::{RoutesError, admin};

/// The state shared by the routes of one server.
pub(crate) struct Assembly {
    pub(crate) node: Node,
    pub(crate) title: String,
    pub(crate) observer: Arc<Observer>,
    pub(crate) access: Arc<Access>,
    pub(crate) settings: RouteSettings,
    streams: OnceCell<Arc<StreamLimiter>>,
}

/// The routers of a server.
pub(crate) struct Routers {
    pub(crate) regular: Router,
    /// For connections above the limit.
    pub(crate) spare: Router,
    /// For plain connections to a server with TLS.
    pub(crate) plain: Router,
}

impl Routers {
    pub(crate) fn map(self, change: impl Fn(Router) -> Router) -> Self {
        Self { regular: change(self.regular), spare: change(self.spare), ..self }
    }
}

impl Routes {
    /// The errors in the paths and the names of the routes, for a server with an admin token.
    pub(crate) fn faults_without_node(&self) -> Vec<String> {
        let operations: Vec<_> = self.routes.iter().map(|route| &route.operation).collect();
        let built_in = admin::operations();
        let mut faults = self.conflicts(&built_in, true);
        faults.extend(self.errors.fault());
        faults.extend(self.events.iter().flat_map(|events| path_faults(&events.path)));
        check(None, &operations, &built_in, faults).err().map(|error| error.0).unwrap_or_default()
    }

    pub(crate) fn assemble(
        mut self,
        node: Node,
        settings: &RouteSettings,
    ) -> Result<Routers, RoutesError> {
        let mut settings = RouteSettings { principal: self.principal.take(), ..settings.clone() };
        settings.errors = self.errors.style.clone();
        let applied =
            node.configured_settings().map(|configured| settings.streams.apply(&configured.http));
        let mut faults =
            Vec::from_iter(applied.and_then(Result::err).map(|error| error.to_string()));
        faults.extend(grant_claims_fault(&self, settings.operator_grant.as_ref()));
        let has_layers = !self.layers.is_empty();
        let access =
            std::mem::take(&mut self.access).start(&node, &settings, has_layers, &mut faults);
        let documents = self.describe(&node, &access, faults)?;
        let own_drain = self.drain_signal.is_some().then(|| settings.drain.clone());
        if let Some(signal) = self.drain_signal.take() {
            let drain = settings.drain.clone();
            let begin = async move {
                signal.await;
                drain.begin();
            };
            drop(node.host().spawn("drain-signal", Box::pin(begin)));
        }
        let observer = Observer::new(node.clone(), settings.monitor.clone());
        let within = if has_layers { observer.deferring() } else { observer.clone() };
        let title = self.title.clone();
        let streams = OnceCell::new();
        let assembly = Assembly { node, title, observer: within, access, settings, streams };
        let routers = assembly.apps(self, documents, &observer)?;
        Ok(match own_drain {
            Some(drain) => routers.map(|router| close_connections(router, drain.clone())),
            None => routers,
        })
    }

    /// Checks the routes, and writes their OpenAPI documents: with the built-in operations, and without.
    fn describe(
        &mut self,
        node: &Node,
        access: &Access,
        mut faults: Vec<String>,
    ) -> Result<[String; 2], RoutesError> {
        tenant_faults(self, access, &mut faults);
        fill_tenant_fields(self, access, &mut faults);
        for ErasedRoute { operation, .. } in &self.routes {
            policy_faults(operation, access, &mut faults);
            shard_faults(operation, node, &mut faults);
            job_faults(operation, node, access, &mut faults);
        }
        for (index, events) in self.events.iter().enumerate() {
            let queries = self
                .routes
                .iter()
                .map(|route| &route.operation)
                .filter(|operation| !operation.has_body);
            let earlier = self.events[..index].iter().map(|earlier| &earlier.path);
            events.faults(
                queries.map(|query| &query.path).chain(earlier),
                node,
                access,
                &mut faults,
            );
        }
        if let Some(last) = faults.iter().rposition(|fault| fault.ends_with(NEEDS_CALLERS)) {
            faults[last].push_str("; add `Routes::callers`");
        }
        faults.extend(exports::exports_fault(self, node, access));
        faults.extend(self.errors.fault());
        if !access.has_operators() {
            self.events.retain(|events| !events.policy.for_operators);
            self.routes.retain(|route| !route.operation.policy.for_operators);
        }
        let sagas = node.sagas().commands();
        for ErasedRoute { operation, .. } in &mut self.routes {
            let is_saga = operation.is_command && sagas.contains(&operation.message);
            operation.answer_path = is_saga.then(|| answer_path(&operation.name));
            operation.handler = Handler::of(operation.message, node);
        }
        let operations: Vec<_> = self.routes.iter().map(|route| &route.operation).collect();
        let mut built_in = admin::operations();
        faults.extend(self.conflicts(&built_in, access.has_operators()));
        check(Some(node), &operations, &built_in, faults)?;
        built_in.extend(admin::unreserved_operations(&operations, &self.aggregates));
        built_in.retain(|operation| access.has_operators() || !operation.for_operators);
        let events: Vec<_> = self.events.iter().map(|events| events.description()).collect();
        let errors = self.errors.description();
        Ok([&built_in[..], &[]].map(|built_in| {
            document::write(
                &self.title,
                &self.version,
                &operations,
                &events,
                built_in,
                access,
                errors,
            )
        }))
    }

    /// Returns why the routes do not fit into one router with those of `built_in` that are served.
    fn conflicts(&self, built_in: &[&BuiltIn], has_operators: bool) -> Vec<String> {
        let served = built_in.iter().filter(|operation| has_operators || !operation.for_operators);
        let mut served: Vec<(&Method, &str)> =
            served.map(|operation| (&operation.method, operation.path)).collect();
        served.extend(self.exports.map(|_| (&Method::POST, exports::PATH)));
        path_conflicts(&served, self.paths())
    }

    pub(super) fn policies(&self) -> impl Iterator<Item = &Policy> {
        let of_messages = self.routes.iter().map(|route| &route.operation.policy);
        of_messages.chain(self.events.iter().map(|events| &events.policy))
    }

    /// The routes of messages and events.
    pub(super) fn paths(&self) -> impl Iterator<Item = (&Method, &str)> {
        let messages = self.routes.iter().map(|route| &route.operation);
        let messages = messages.map(|operation| (&operation.method, operation.path.as_str()));
        messages.chain(self.events.iter().map(|events| (&Method::GET, events.path.as_str())))
    }
}

impl Assembly {
    /// Returns the stream limiter. It starts on first use, so only servers with streaming routes have one.
    pub(crate) fn streams(&self) -> Arc<StreamLimiter> {
        Arc::clone(self.streams.get_or_init(|| StreamLimiter::start(&self.node, &self.settings)))
    }

    /// Builds the routers. `outer` observes requests outside the program's layers.
    fn apps(
        &self,
        mut routes: Routes,
        documents: [String; 2],
        outer: &Arc<Observer>,
    ) -> Result<Routers, RoutesError> {
        let Self { node, access, settings, .. } = self;
        let layers = std::mem::take(&mut routes.layers);
        let version = routes.version.clone();
        let paths =
            routes.paths().map(|(method, path)| (method.clone(), path.to_owned())).collect();
        let mut of_program = ProgramPaths::default();
        settings.outer.iter().for_each(|outer| of_program.add(outer.clone()));
        for router in routes.others.iter().chain(&routes.open_others) {
            of_program.add(router.clone().with_state(node.clone()));
        }
        let shards = routes.shards.take();
        let error_body = BodyLayer::of(&routes);
        let mut regular = self.service_routes(routes, documents, &of_program)?;
        access.rates.report_to(node, access.callers.is_some());
        let mut probe = None;
        if !layers.is_empty() {
            let layered = |router: Router| self.within_layers(router, &layers);
            let recheck = LayerRecheck::new(access.clone(), settings.principal.clone(), layered);
            // The layers see the final body of an error, and may compress it.
            regular = layered(error_body.around(regular))
                .layer(from_fn_with_state((outer.clone(), recheck), observe_layers));
            // A layer may refuse too.
            regular = reconnect::allow(regular);
            probe = (!access.knows_callers).then(|| LayerProbe::new(paths, layered));
        }
        // Outside of the layers, which have run on the shard that took the request, and may demand a user's credential.
        if let Some((mount, access)) = shards {
            regular = merged(vec![regular, self.drain_gate().guard(mount(self, Some(access)))])?;
        }
        let pages =
            health::pages(node, version, &settings.drain, settings.tls.as_ref(), access, probe);
        let health = ProgramPaths::default().place(&pages);
        let peers = peers(node);
        let spare = connection_limiter::router(node.host(), health.clone().merge(peers.clone()));
        // Peer connections are long-lived, so they are not observed.
        let always = |health| observed(self.built_in(health), outer).merge(peers.clone());
        let regular = merged(vec![regular, always(of_program.place(&pages))])?;
        let regular = fallback::reject_methods(regular, outer);
        let plain = plain_router(always(health));
        Ok(Routers {
            regular: error_body.around(regular),
            spare: error_body.around(spare),
            plain: error_body.around(plain),
        })
    }

    /// Puts the program's layers around `router`. Like an axum handler, they may read a `View` only after a catch-up.
    fn within_layers(&self, router: Router, layers: &[ApplyLayer]) -> Router {
        let inner = from_fn(|request, next: Next| Node::past_tower_layers(next.run(request)));
        let node = self.node.clone();
        let outer = from_fn(move |request, next: Next| node.in_axum_handler(next.run(request)));
        // The state turns handlers into services. Otherwise axum would apply the layers again for each request.
        let router: Router = router.with_state(());
        layers.iter().fold(router.layer(inner), |router, layer| layer(router)).layer(outer)
    }

    /// All routes but those of probes and peers.
    fn service_routes(
        &self,
        routes: Routes,
        documents: [String; 2],
        of_program: &ProgramPaths,
    ) -> Result<Router, RoutesError> {
        let Self { node, observer, access, settings, .. } = self;
        let operations: Vec<_> = routes.routes.iter().map(|route| &route.operation).collect();
        let catalog =
            access.has_operators().then(|| admin::CatalogMessages::new(node, &operations));
        let (mut messages, answers) = self.endpoints(routes.routes);
        let mut gated = routes.exports.map_or_else(Router::new, |mount| mount(self, None));
        for events in routes.events {
            gated = gated.route(&events.path.clone(), events.mount(self));
        }
        messages = messages.merge(self.drain_gate().guard(gated));
        let metrics = cluster_status::router(node, &settings.drain)
            .merge(metrics_page::router(node, of_program));
        let page = |router, audience| match audience {
            // A scraper or a proxy may send credentials of its own.
            Audience::Anyone => router,
            audience => self.guarded(router, audience),
        };
        let own = |all: Vec<Router<Node>>| {
            merged(all.into_iter().map(|router| router.with_state(node.clone())).collect())
        };
        let others = merged(vec![
            self.of_program(own(routes.others)?, Audience::Callers),
            self.of_program(own(routes.open_others)?, Audience::Anyone),
            self.built_in(page(metrics, access.metrics)),
            self.built_in(page(swagger::router(documents, of_program), access.api_page)),
        ])?;
        let (others, unreserved) = match catalog {
            Some(catalog) => {
                let aggregates = routes.aggregates;
                let version = routes.version;
                let routers = admin::routers(
                    observer,
                    access,
                    settings.of_admin(),
                    aggregates,
                    version,
                    catalog,
                );
                (merged(vec![others, self.built_in(routers.reserved)])?, Some(routers.unreserved))
            }
            None => (others, None),
        };
        if self.streams.get().is_some() {
            messages = reconnect::allow(messages);
        }
        let others = reconnect::allow(observed(others, observer));
        let matched = merged(vec![messages, others])?;
        let unreserved = unreserved.map_or_else(Router::new, |routes| {
            let about = About::new(&self.title, &settings.dashboard, &matched);
            routes.layer(extension(about)).merge(admin::page::router(&settings.dashboard))
        });
        let hidden = reconnect::allow(observed(self.built_in(unreserved), observer)).merge(answers);
        let own = routes.fallback.map(|(router, audience)| self.of_program(router, audience));
        Ok(fallback::add(matched, hidden, own.map(|own| observed(own, observer)), observer))
    }

    /// The routes of the messages, and those of the answers of sagas.
    fn endpoints(&self, routes: Vec<ErasedRoute>) -> (Router, Router) {
        let mut messages = Router::new();
        let mut answers = Router::new();
        for ErasedRoute { operation, exchanges } in routes {
            let endpoint = Arc::new(Endpoint::new(&operation, exchanges, self));
            if let Some(path) = &operation.answer_path {
                let route = Arc::new(AnswerRoute::new(Arc::clone(&endpoint), &operation, path));
                let answer = self
                    .drain_gate()
                    .before(route, |route, request| Box::pin(route.serve(request.into_parts().0)));
                answers = answers.route(path, answer.on(&Method::GET));
            }
            let gate = self.drain_gate();
            let call = if operation.is_live {
                let route = Arc::new(LiveRoute { endpoint, streams: self.streams() });
                gate.before(route, |route, request| Box::pin(route.serve(request)))
            } else if let Some(change) = operation.policy.cookie.clone() {
                let route = Arc::new(CookieRoute { endpoint, change });
                gate.before(route, |route, request| Box::pin(route.serve(request)))
            } else {
                gate.before(endpoint, |endpoint, request| {
                    // Allocated first, so that the large future is built in place.
                    let place = Box::new_uninit();
                    let call = Box::write(place, async move { endpoint.serve(request).await });
                    Box::into_pin(call)
                })
            };
            messages = messages.route(&operation.path, call.on(&operation.method));
        }
        (messages, answers)
    }

    /// Serves the axum routes of the program.
    fn of_program(&self, mut router: Router, audience: Audience) -> Router {
        if self.node.is_shard() {
            router = router.layer(from_fn(at_any_shard));
        }
        let title = Arc::<str>::from(&*self.title);
        let router = router.layer(from_fn_with_state((self.node.clone(), title), refuse_retries));
        let node = self.node.clone();
        let watch = move |request, next| node.in_axum_handler(side_effects::watch(request, next));
        let router = router.layer(from_fn(watch));
        let mut router = router.layer(extension(self.settings.drain.clone()));
        if let Some(reader) = self.settings.principal.clone() {
            router = router.layer(from_fn_with_state(reader, private_for_principals));
        }
        let router = within_slots(router, Guard::new(&self.access, audience));
        let traced = from_fn_with_state(self.observer.clone(), own_routes::trace);
        let router = styled(self.guarded(router, audience), &self.settings.errors);
        self.drain_gate().guard(router.layer(traced))
    }

    fn built_in(&self, router: Router) -> Router {
        router.layer(from_fn_with_state(self.observer.clone(), observer::built_in))
    }

    fn guarded(&self, router: Router, audience: Audience) -> Router {
        guarded(router, Guard::new(&self.access, audience))
    }

    fn drain_gate(&self) -> DrainGate {
        DrainGate { state: self.settings.drain.clone(), observer: self.observer.clone() }
    }
}

/// Merges routers of which some come from the program.
///
/// # Errors
/// When two of them serve the same path. axum does not list the paths of a router, so its panic is the only way to
/// learn that.
pub(crate) fn merged(routers: Vec<Router>) -> Result<Router, RoutesError> {
    routers.into_iter().try_fold(Router::new(), |all, router| {
        catch_unwind(AssertUnwindSafe(|| all.merge(router))).map_err(|panic| {
            let text = panic.downcast_ref::<String>().map(String::as_str);
            let why = text.or_else(|| panic.downcast_ref::<&str>().copied()).unwrap_or_default();
            RoutesError(vec![format!(
                "an axum router of the program conflicts with another route: {why}; change its path, or remove it"
            )])
        })
    })
}

fn observed(router: Router, observer: &Arc<Observer>) -> Router {
    router.layer(from_fn_with_state(observer.clone(), observe))
}

/// The route that peers connect to, if the node has peers.
fn peers(node: &Node) -> Router {
    if !node.has_peers() {
        return Router::new();
    }
    let host = node.host().clone();
    let node = node.clone();
    let accept = move |connection| -> BoxFuture<'static, ()> {
        let closed = node.accept_peer(connection);
        Box::pin(async move {
            closed.await;
        })
    };
    upgrade::router(&host, Arc::new(accept))
}

/// Reports all invalid routes at once.
fn check(
    node: Option<&Node>,
    operations: &[&Operation],
    built_in: &[&BuiltIn],
    mut faults: Vec<String>,
) -> Result<(), RoutesError> {
    let mut paths = HashSet::new();
    let mut names: HashSet<_> = built_in.iter().map(|operation| operation.name).collect();
    for operation in operations {
        operation.faults(&mut faults);
        let Operation { method, path, name, message, is_handled_by, .. } = *operation;
        if operation.job.is_none() && node.is_some_and(|node| !is_handled_by(node)) {
            faults.push(format!(
                "no service of this node handles `{message}`, which is served at {method} {path}: add \
                 the service to the builder of the node"
            ));
        }
        if !paths.insert((method, path)) {
            faults.push(format!("two messages are served at {method} {path}"));
        }
        if !names.insert(name.as_str()) {
            faults.push(format!(
                "two operations are called `{name}`; give one of them another name with \
                 `.operation(…)`"
            ));
        }
    }
    if faults.is_empty() { Ok(()) } else { Err(RoutesError(faults)) }
}
