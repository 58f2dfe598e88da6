//! Warnings about stored settings.

use crate::api::context::ControllerContext;
use crate::api::problems::Problem;

impl ControllerContext {
    pub(in crate::api) fn setting_problems(&self) -> Vec<Problem> {
        vec![]
    }
}
