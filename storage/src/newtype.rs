//! Integers that must not be confused with each other.

/// Declares a wrapper that is ordered, printed, parsed and serialised exactly like its integer.
#[macro_export]
macro_rules! integer_newtype {
    ($(#[$attribute:meta])* $name:ident($integer:ty)) => {
        $(#[$attribute])*
        #[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, serde::Serialize, serde::Deserialize)]
        #[serde(transparent)]
        pub struct $name(pub $integer);

        impl $name {
            /// Stands for a missing value in Kafka's messages and files.
            pub const NONE: Self = Self(-1);
            pub const MAX: Self = Self(<$integer>::MAX);

            /// Converts a negative value from a message or file to `None`.
            #[inline]
            pub const fn known(self) -> Option<Self> {
                if self.0 < 0 { None } else { Some(self) }
            }
        }

        impl std::fmt::Display for $name {
            fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                std::fmt::Display::fmt(&self.0, formatter)
            }
        }

        impl std::fmt::Debug for $name {
            fn fmt(&self, formatter: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
                std::fmt::Debug::fmt(&self.0, formatter)
            }
        }

        impl std::str::FromStr for $name {
            type Err = std::num::ParseIntError;

            fn from_str(text: &str) -> std::result::Result<Self, Self::Err> {
                text.parse().map(Self)
            }
        }
    };
}
