//! The methods of the [`Builder`] for the command `check`, which tries a release on a copy of stored data.
//!
//! A program that has no such command gets it through the variable [`CHECK_VARIABLE`]: `catga check` runs the program
//! with that variable, and [`Builder::start`] then gives the builder to a [`Checker`], in place of starting a node.

use std::path::PathBuf;
use std::sync::Arc;

use catga_host::BoxFuture;
use catga_vocabulary::{Identity, Layer, NodeName};

use super::assembly::Assembly;
use super::{AnyBackend, Builder, Overridable, UntypedBuilder};
use crate::node::history_types::HistoryTypes;
use crate::{Backend, Memory, StartError, StartFault, Trial};

/// The variable that names the directory in which `check` has put its request.
pub const CHECK_VARIABLE: &str = "CATGA_CHECK";

/// Answers the request in a directory, and ends the process. The runtime itself opens no data directory.
pub type Checker = fn(Builder, PathBuf) -> BoxFuture<'static, ()>;

impl<B: Backend, E: Layer, H: Layer> Builder<B, E, H> {
    /// Sets what [`start`](Self::start) does under [`CHECK_VARIABLE`].
    #[doc(hidden)]
    #[must_use]
    pub fn checked_by(mut self, checker: Checker) -> Self {
        self.options.checker = Some(checker);
        self
    }

    /// Returns the same program without its backend, which may reach the real journal. Its services keep their layers.
    #[doc(hidden)]
    pub fn without_backend(self) -> Builder {
        self.into_untyped().without_backend()
    }
}

impl Builder {
    /// Tries the start of the node `name` on `copy`, which it changes. Of the configuration it takes only the limits
    /// and the like: the other settings name the real journal and the real backups. `original` is the incarnation of
    /// that journal.
    ///
    /// # Errors
    /// When the builder is invalid, or `copy` cannot be opened.
    #[doc(hidden)]
    pub fn try_start(
        mut self,
        name: NodeName,
        copy: AnyBackend,
        original: u64,
    ) -> BoxFuture<'static, Result<Trial, StartError>> {
        if let Some(apply) = self.options.config_override.take() {
            self.options.config_override = Some(Box::new(|node: &mut Overridable| {
                apply(node);
                node.faults.clear();
            }));
        }
        self.options.is_trial = true;
        let mut builder = self.into_untyped().apply_config();
        builder.options.name = Some(name);
        builder.backend = copy;
        Box::pin(async move { Ok(Box::pin(builder.open().await?.try_out(original)).await) })
    }

    /// Constructs the services, and returns the types with which the program reads its events.
    #[doc(hidden)]
    pub fn history_types(self) -> HistoryTypes {
        let person_ids_are_global = self.options.person_ids_are_global;
        let mut assembly = Assembly { person_ids_are_global, ..Assembly::default() };
        for step in self.steps.into_iter().chain(self.options.late_steps) {
            step(&mut assembly);
        }
        HistoryTypes::of(&assembly)
    }
}

impl UntypedBuilder {
    fn without_backend(self) -> Builder {
        Builder {
            options: self.options,
            backend: Memory,
            edge_layers: Arc::new(Identity),
            handler_layers: Arc::new(Identity),
            steps: self.steps,
        }
    }

    /// Answers the request in `dir`, and ends the process. Returns only if this program has no [`Checker`].
    pub(super) async fn answer_check(self, dir: PathBuf) -> StartError {
        if let Some(checker) = self.options.checker {
            checker(self.without_backend(), dir).await;
        }
        StartError::new(vec![StartFault::BadOption {
            option: CHECK_VARIABLE,
            value: "set".to_owned(),
            why: "`check` needs `Catga::builder()` and the feature `cluster` of `catga`".to_owned(),
        }])
    }
}
