use std::sync::{Arc, OnceLock};
use std::time::Duration;

use axum::Router;
use catga_monitor::Monitor;

use crate::AdminToken;
use crate::admin::page::DashboardOptions;
use crate::admin::{AdminSettings, BackupDirectory};
use crate::auth::principal::PrincipalReader;
use crate::auth::rates::Proxies;
use crate::base::drain::DrainState;
use crate::connections::{ClientLimits, Encryption};
use crate::response::error_style::ErrorStyle;
use crate::routes::streams::StreamLimits;

/// The settings of the server that its routes need.
#[derive(Clone, Debug)]
pub(crate) struct RouteSettings {
    pub(crate) body_wait: Duration,
    pub(crate) streams: StreamLimits,
    pub(crate) admin: Option<AdminToken>,
    pub(crate) operator_grant: Option<String>,
    pub(crate) dashboard: DashboardOptions,
    pub(crate) proxies: Proxies,
    pub(crate) tls: Option<Arc<dyn Encryption>>,
    pub(crate) backups: Option<BackupDirectory>,
    pub(crate) drain: DrainState,
    /// Started with the operator routes.
    pub(crate) monitor: Arc<OnceLock<Monitor>>,
    pub(crate) principal: Option<PrincipalReader>,
    pub(crate) errors: ErrorStyle,
    /// The router of the program into which the routes are merged.
    pub(crate) outer: Option<Router>,
    /// True if only operators see why the node is unhealthy, even without callers. A program that serves the port
    /// itself may authenticate only its own routes.
    pub(crate) hides_reasons: bool,
    /// The setting `http.public`.
    pub(crate) is_public: bool,
}

impl RouteSettings {
    pub(super) fn of_admin(&self) -> AdminSettings<'_> {
        let backups = self.backups.clone();
        let drain = self.drain.clone();
        AdminSettings { backups, body_wait: self.body_wait, drain, monitor: &self.monitor }
    }
}

impl Default for RouteSettings {
    fn default() -> Self {
        Self {
            body_wait: ClientLimits::default().body_wait,
            streams: StreamLimits::default(),
            admin: None,
            operator_grant: None,
            dashboard: DashboardOptions::default(),
            proxies: Proxies::default(),
            tls: None,
            backups: None,
            drain: DrainState::default(),
            monitor: Arc::default(),
            principal: None,
            errors: ErrorStyle::default(),
            outer: None,
            hides_reasons: false,
            is_public: false,
        }
    }
}
