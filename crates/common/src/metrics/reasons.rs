//! Events that are counted by their reason.

/// Defines an enum with a name and a process-wide counter for each variant. Variants may share a name.
#[macro_export]
macro_rules! counted_reasons {
    ($(#[$doc:meta])* $type:ident { $($(#[$variant_doc:meta])* $variant:ident = $name:literal,)+ }) => {
        $(#[$doc])*
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum $type {
            $($(#[$variant_doc])* $variant,)+
        }

        impl $type {
            pub const ALL: &[$type] = &[$($type::$variant),+];

            pub fn name(self) -> &'static str {
                [$($name),+][self as usize]
            }

            /// The number of events since the process started, by name.
            pub fn counts() -> std::collections::BTreeMap<&'static str, u64> {
                let mut counts = std::collections::BTreeMap::new();
                for reason in Self::ALL {
                    *counts.entry(reason.name()).or_default() +=
                        reason.counter().load(std::sync::atomic::Ordering::Relaxed);
                }
                counts
            }

            pub(crate) fn count(self) {
                self.counter().fetch_add(1, std::sync::atomic::Ordering::Relaxed);
            }

            fn counter(self) -> &'static std::sync::atomic::AtomicU64 {
                use std::sync::atomic::AtomicU64;
                static COUNTERS: [AtomicU64; $type::ALL.len()] = [const { AtomicU64::new(0) }; $type::ALL.len()];
                &COUNTERS[self as usize]
            }
        }
    };
}
