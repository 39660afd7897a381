//! The TLS options of the links.

use std::path::PathBuf;
#[cfg(feature = "tls")]
use std::sync::Arc;

#[cfg(feature = "tls")]
use catga_cluster::{Credentials, Tls};
use catga_host::{Environment, VariableError};
#[cfg(feature = "tls")]
use {catga_core::NodeName, catga_host::Host, catga_tape::StoreError};

use super::LinkOptions;
use crate::backend::tape::TLS_VARIABLES;

impl LinkOptions {
    /// Overrides the TLS files with the variables, and keeps the program's other TLS options.
    ///
    /// # Errors
    /// When only some of the variables are set.
    #[cfg(feature = "tls")]
    pub(super) fn with_tls_variables(self, variables: &Environment) -> Result<Self, VariableError> {
        let Some([ca, certificate, key]) = files(variables)? else { return Ok(self) };
        let tls = match self.tls {
            Some(tls) => tls.at(ca, certificate, key),
            None => Tls::from_files(ca, certificate, key),
        };
        Ok(Self { tls: Some(tls), ..self })
    }

    /// Fails if the TLS variables are set.
    #[cfg(not(feature = "tls"))]
    pub(super) fn with_tls_variables(self, variables: &Environment) -> Result<Self, VariableError> {
        let Some([ca, ..]) = files(variables)? else { return Ok(self) };
        let expected = "this program was built without TLS: enable the feature `tls` of catga";
        Err(VariableError { name: TLS_VARIABLES[0], value: ca.display().to_string(), expected })
    }

    /// Loads the TLS files, if there are any.
    ///
    /// # Errors
    /// When a file is invalid, or the certificate does not name the node `name` of `app`.
    #[cfg(feature = "tls")]
    pub(super) fn credentials(
        &self,
        host: &Arc<dyn Host>,
        app: &str,
        name: &NodeName,
    ) -> Result<Option<Arc<Credentials>>, StoreError> {
        let loaded =
            self.tls.clone().map(|tls| Credentials::load(Arc::clone(host), tls, app, name));
        loaded.transpose().map_err(|error| StoreError::Unusable(error.to_string()))
    }
}

fn files(variables: &Environment) -> Result<Option<[PathBuf; 3]>, VariableError> {
    let [ca, certificate, key] = TLS_VARIABLES.map(|name| variables.path(name));
    let name = match [ca?, certificate?, key?] {
        [None, None, None] => match TLS_VARIABLES.into_iter().find(|name| variables.contains(name))
        {
            Some(blank) => blank,
            None => return Ok(None),
        },
        [Some(ca), Some(certificate), Some(key)] => return Ok(Some([ca, certificate, key])),
        [None, ..] => TLS_VARIABLES[0],
        [_, None, _] => TLS_VARIABLES[1],
        [_, _, None] => TLS_VARIABLES[2],
    };
    let expected = "it must be set, since TLS between peers needs three files: CLUSTER_TLS_CA, \
                    CLUSTER_TLS_CERT and CLUSTER_TLS_KEY";
    Err(VariableError { name, value: String::new(), expected })
}
