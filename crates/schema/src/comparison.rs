//! The findings and the limits of a compatibility check.

use crate::abridged;
use indexmap::IndexSet;
use std::fmt::Arguments;

/// For all versions that one request compares. A step takes well under a microsecond.
const MAX_STEPS: usize = 3_000_000;
const MAX_DEPTH: usize = 250;
const MAX_FINDINGS: usize = 20;
const MAX_SHOWN_NAME_BYTES: usize = 100;

#[derive(Default)]
pub(crate) struct SchemaComparison {
    /// JSON Schema may add and remove optional properties in any content model.
    pub is_lenient: bool,
    /// Releases up to 0.6.0 compared fewer maps of JSON Schema, and the schemas that they accepted stay valid.
    pub skips_maps: bool,
    findings: Vec<String>,
    /// Unlike the findings, it has no limit.
    failures: usize,
    /// The failures before the current trial, if there is one.
    trial_start: Option<usize>,
    path: String,
    depth: usize,
    steps: usize,
    /// The pairs of types that are compatible, or are being compared.
    assumed: IndexSet<(usize, usize)>,
}

impl SchemaComparison {
    /// `kind` is the name that Confluent's registry uses, for which users search.
    pub fn report(&mut self, kind: &str, advice: Arguments<'_>) {
        self.failures += 1;
        if self.trial_start.is_none() && self.findings.len() < MAX_FINDINGS {
            let place = self.path.strip_prefix('.').unwrap_or("the top level");
            self.findings.push(abridged(format!("{kind} at {place}: {advice}")));
        }
    }

    /// Returns whether the work may be done.
    pub(crate) fn spend(&mut self, steps: usize) -> bool {
        self.steps = self.steps.saturating_add(steps);
        !self.is_exhausted()
    }

    /// If so, the findings are incomplete.
    pub fn is_exhausted(&self) -> bool {
        self.steps > MAX_STEPS
    }

    /// A trial ends at its first failure.
    fn is_decided(&self) -> bool {
        self.trial_start.is_some_and(|failures| self.failures > failures)
    }

    /// Compares a part. An empty name adds nothing to the path.
    pub fn within(&mut self, name: &str, compare: impl FnOnce(&mut Self)) {
        if self.spend(if self.depth < MAX_DEPTH { 1 + name.len() / 100 } else { MAX_STEPS })
            && !self.is_decided()
        {
            let len = self.path.len();
            if !name.is_empty() {
                self.path.extend([".", &name[..name.floor_char_boundary(MAX_SHOWN_NAME_BYTES)]]);
            }
            self.depth += 1;
            compare(self);
            self.depth -= 1;
            self.path.truncate(len);
        }
    }

    /// Compares types that can be recursive.
    pub fn once(&mut self, pair: (usize, usize), compare: impl FnOnce(&mut Self)) {
        let (known, failures) = (self.assumed.len(), self.failures);
        if !self.is_decided() && self.assumed.insert(pair) {
            self.within("", compare);
        }
        // Later results may rest on the assumption.
        while self.failures > failures && self.assumed.len() > known {
            self.assumed.pop();
        }
    }

    /// Whether an alternative is compatible. Reports nothing.
    pub fn passes(&mut self, compare: impl FnOnce(&mut Self)) -> bool {
        if self.is_decided() {
            self.spend(1);
            return false;
        }
        let (failures, outer) = (self.failures, self.trial_start.replace(self.failures));
        self.within("", compare);
        self.trial_start = outer;
        std::mem::replace(&mut self.failures, failures) == failures
    }

    /// Ends the comparison of two schemas.
    pub(crate) fn take_findings(&mut self) -> Vec<String> {
        self.assumed.clear();
        std::mem::take(&mut self.findings)
    }
}
