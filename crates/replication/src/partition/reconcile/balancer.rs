//! Applies the balancer's throttle to the replicas that it copies.

use super::Reconciler;
use common::types::Now;
use metadata::MetadataImage;

impl Reconciler {
    pub(super) fn throttle_balancer(&self, previous: &MetadataImage, now: Now) {
        let (state, table) = (&self.last_image.balancer, &self.parts.table);
        let rate = if state.is_paused { 0 } else { self.configs.balancer_rate() };
        table.throttles().balancer.set_rate(rate, now.mono);
        for replica in previous.balancer.moves.keys().chain(state.moves.keys()).flat_map(|at| table.get(*at))
        {
            replica.set_balancer_copy(state.copies_to(replica.id(), self.parts.me));
        }
    }
}
