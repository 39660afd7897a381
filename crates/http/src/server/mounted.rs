//! Uses the routes without a server: checks their settings, or mounts them in the program's own router. The program
//! then owns the port, the signals and the shutdown.

use axum::Router;
use axum::routing::Route;
use catga_config::SETTINGS;
use catga_host::Environment;
use catga_runtime::Node;
use tower::layer::layer_fn;

use super::configured::{check_tls, setting_faults};
use super::{from_env, unread_settings};
use crate::admin::page::DashboardOptions;
use crate::admin::{self, BackupDirectory};
use crate::routes::{RouteSettings, merged};
use crate::{Routes, RoutesError, ServeError};

impl Routes {
    /// The routes, with the built-in ones, as a router of axum: to nest it, or to call it in tests.
    ///
    /// It has the operator routes and the dashboard if `ADMIN_TOKEN` or `http.admin_token` is set. It handles no
    /// signals, so call [`Node::shutdown`] after your server has stopped.
    ///
    /// It does not read the file `admin-token`, and operator commands take the router's prefix in `--at`. Without
    /// callers or a layer, any client can use its routes, `/metrics`, `/cluster/status` and OpenAPI.
    ///
    /// - The location that you give to [`created`](crate::Route::created) needs the prefix below which you nest the
    ///   router.
    /// - If a route has path parameters, those of the outer router fill fields of its message too.
    /// - Rate limits need axum's `ConnectInfo<SocketAddr>` to tell addresses apart.
    ///
    /// ```
    /// # fn example(own: axum::Router, node: catga::Node) -> catga::Result<axum::Router> {
    /// Ok(own.nest_service("/flows", catga::Routes::new("Shop").into_router(node)?))
    /// # }
    /// ```
    ///
    /// # Errors
    /// All invalid routes at once. Or settings that were given and that the node has not read, such as a `catga.toml`
    /// without `.config(…)` on its builder.
    pub fn into_router(self, node: Node) -> Result<Router, RoutesError> {
        let (router, unreserved) = self.mount(node, None)?;
        merged(vec![unreserved, router])
    }

    /// As [`into_router`](Self::into_router), and adds the routes to `own` without a prefix.
    ///
    /// Unlike `Router::merge`, it lets `own` keep its fallback, and paths such as `/health` and `/metrics`. The
    /// built-in page is then at `/catga/health` or `/catga/metrics`. As in axum, the layers that `own` has already do
    /// not apply to the added routes.
    ///
    /// A wildcard of `own`, such as `/{*path}`, would hide operator routes. Nest the result of `into_router` in that
    /// case.
    ///
    /// ```
    /// # fn example(node: catga::Node) -> catga::Result<axum::Router> {
    /// let own = axum::Router::new().route("/health", axum::routing::get("ok")).fallback("no such page");
    /// Ok(catga::Routes::new("Shop").merge_into(own, node)?)
    /// # }
    /// ```
    ///
    /// # Errors
    /// As for `into_router`. Also when routes conflict with those of `own`, or have a [fallback](Self::fallback).
    pub fn merge_into(self, own: Router, node: Node) -> Result<Router, RoutesError> {
        if self.has_fallback() {
            let why = "`merge_into` keeps the fallback of its router; remove `Routes::fallback`";
            return Err(RoutesError(vec![why.to_owned()]));
        }
        let (router, unreserved) = self.mount(node, Some(own.clone()))?;
        let all = merged(vec![unreserved, router.reset_fallback(), own.clone().reset_fallback()])?;
        Ok(all.fallback_service(own))
    }

    /// Checks whether the `variables` of a configuration fit these routes, so that a program can fail before its node
    /// starts. A server finds the same errors.
    ///
    /// ```
    /// let config = catga::Config::loader().text("http.rate.burst = 5").load()?;
    /// let checked = catga_http::Routes::new("Shop").check_settings(config.variables());
    /// assert!(checked.is_err_and(|error| error.to_string().contains("catga.toml:1")));
    /// # Ok::<(), catga::Error>(())
    /// ```
    ///
    /// # Errors
    /// When settings of origins, proxies, callers or rates are invalid, incomplete or ambiguous.
    pub fn check_settings(self, variables: &Environment) -> Result<(), ServeError> {
        let http = SETTINGS.http.read(variables);
        let mut faults: Vec<_> = setting_faults(&http).iter().map(ToString::to_string).collect();
        let mut further = self.access_faults(&http);
        further.retain(|fault| !faults.contains(fault));
        faults.append(&mut further);
        if faults.is_empty() { Ok(()) } else { Err(ServeError::Settings(faults)) }
    }

    /// The errors that a server finds without its node: in the paths and the names of these routes, and in the files
    /// for HTTPS that the `variables` of a configuration name.
    #[doc(hidden)]
    pub fn start_faults(&self, variables: &Environment) -> Vec<String> {
        let mut faults = self.faults_without_node();
        faults
            .extend(check_tls(&SETTINGS.http.read(variables)).err().map(|error| error.to_string()));
        faults
    }

    /// Returns the router, and one that leads to its unreserved routes.
    fn mount(self, node: Node, outer: Option<Router>) -> Result<(Router, Router), RoutesError> {
        let routes = self.configured(&node).map_err(RoutesError)?;
        unread_settings::check(&node, routes.knows_callers())
            .map_err(|error| RoutesError(vec![error.to_string()]))?;
        // Only a warning, since a variable such as `ADMIN_TOKEN` may belong to the program.
        let settings = of_operators(&node).unwrap_or_else(|error| {
            tracing::warn!(%error, "there are no operator routes");
            RouteSettings::default()
        });
        let is_public = from_env::is_public(&from_env::settings(&node).http);
        let settings = RouteSettings { outer, is_public, ..settings };
        let router = routes.assemble(node, &settings)?.regular;
        let mut roots = vec!["catga"];
        if settings.admin.is_some() {
            roots.extend(admin::unreserved_roots());
        }
        Ok((router.clone(), leading_to(router, &roots)))
    }
}

fn of_operators(node: &Node) -> Result<RouteSettings, ServeError> {
    let all = from_env::settings(node);
    let Some(token) = from_env::admin_token(&all.http)? else {
        return Ok(RouteSettings::default());
    };
    let backups = from_env::backups(node.scheduled_backups(), &all.backup)?;
    Ok(RouteSettings {
        admin: Some(token),
        dashboard: DashboardOptions::new(None, &all)?,
        backups: backups.map(|backups| BackupDirectory::open_in_background(node, backups)),
        hides_reasons: true,
        ..RouteSettings::default()
    })
}

/// Passes the unmatched paths below `roots` to `router`. The unreserved routes are in its fallback, which that of the
/// program would replace. A nested fallback stays, and conflicts with no route.
fn leading_to(router: Router, roots: &[&str]) -> Router {
    let nest = |all: Router, root: &&str| {
        all.nest(&format!("/{root}"), Router::new().fallback_service(Router::new()))
    };
    // Replaces each nested service, which would strip its root from the path.
    roots.iter().fold(Router::new(), nest).layer(layer_fn(move |_: Route| router.clone()))
}
