use std::sync::Arc;
use std::time::Duration;

use crate::AdminToken;
use crate::admin::BackupDirectory;
use crate::auth::principal::PrincipalReader;
use crate::auth::rates::Proxies;
use crate::server::connections::{ClientLimits, Encryption};
use crate::server::drain::DrainState;

/// The settings of the server that its routes need.
#[derive(Clone, Debug)]
pub(crate) struct RouteSettings {
    pub(crate) body_wait: Duration,
    pub(crate) admin: Option<AdminToken>,
    pub(crate) operator_grant: Option<String>,
    pub(crate) proxies: Proxies,
    pub(crate) tls: Option<Arc<dyn Encryption>>,
    pub(crate) backups: Option<BackupDirectory>,
    pub(crate) drain: DrainState,
    pub(crate) principal: Option<PrincipalReader>,
}

impl Default for RouteSettings {
    fn default() -> Self {
        Self {
            body_wait: ClientLimits::default().body_wait,
            admin: None,
            operator_grant: None,
            proxies: Proxies::default(),
            tls: None,
            backups: None,
            drain: DrainState::default(),
            principal: None,
        }
    }
}
