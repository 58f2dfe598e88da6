//! Installation from source.

mod installation;
