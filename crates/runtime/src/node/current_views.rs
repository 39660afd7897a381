//! Gives current projections to code outside of a service that may run twice, which is an authenticator.
//!
//! `View::read` cannot wait, and a wait before each run would cost each request a round trip to the leader. So the code
//! runs first. Only if it has read a projection does the node catch up, and then repeats it if it may have missed a write.

use std::pin::pin;

use catga_vocabulary::Fault;

use super::Node;
use crate::base::reads::Reads;
use crate::command::read_models::Views;

impl Node {
    /// Returns the output of a `run` whose reads of projections have seen each acknowledged write.
    #[doc(hidden)]
    pub async fn with_current_views<F: Future>(
        &self,
        run: impl Fn() -> F,
    ) -> Result<F::Output, Fault> {
        let context = &self.0.context;
        let applied = context.journal.applied().get();
        let had_folded_all =
            self.0.projections.0.iter().all(|projector| projector.folded.get() >= applied);

        let mut trial = pin!(Reads::Trial.scope(run()));
        let output = trial.as_mut().await;
        if trial.reads() != Reads::TrialWithView || (had_folded_all && !self.has_peers()) {
            return Ok(output);
        }

        let projections = self.projection_views();
        Box::pin(projections.catch_up(context)).await?;
        if had_folded_all && context.journal.applied().get() == applied {
            return Ok(output);
        }
        Ok(Box::pin(Reads::confirmed_on(context).scope(run())).await)
    }

    /// Polls an axum handler of the program, whose reads of a `View` are refused until it has caught up.
    #[doc(hidden)]
    pub fn in_axum_handler<F: Future>(
        &self,
        handler: F,
    ) -> impl Future<Output = F::Output> + use<F> {
        // The views of such a node are always current, and nothing would exempt its commands from the refusal.
        let reads =
            if self.0.has_unwaiting_reader { Reads::Unconfirmed } else { Reads::AxumHandler };
        reads.scope(handler)
    }

    /// All projections of the node.
    pub(super) fn projection_views(&self) -> Views {
        Views::new(self.0.projections.0.iter().map(|projector| projector.folded.clone()).collect())
    }
}
