//! Installation from source, and from the Python wheel.

mod installation;
mod wheel;
