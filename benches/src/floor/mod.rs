//! The floor: a minimal program that moves the same bytes through the same system calls as a broker, on the
//! same kind of event loop.
//!
//! It receives a batch, checks its CRC, decompresses it, appends it to a file and responds; it sends the bytes of a
//! file with sendfile, or encrypts them. With followers it forwards each file, and responds once all of them have
//! appended the batch. It parses only what this needs. A broker's cost above the floor is the cost of being a broker.

mod decompress;
mod log;
mod replicate;
mod serve;
mod spread;
mod tls;

use anyhow::Result;
use log::Logs;
pub use replicate::FORGET;
pub use serve::topic_id;
use std::path::PathBuf;
use std::sync::Arc;
use tokio::net::{TcpListener, TcpStream};

#[derive(clap::Args, Debug)]
pub struct Options {
    /// Address to listen on.
    #[arg(long)]
    pub listen: String,
    /// Another address, for connections with TLS.
    #[arg(long, requires = "key_store")]
    pub listen_tls: Option<String>,
    /// PEM file with the private key and the certificate.
    #[arg(long)]
    pub key_store: Option<PathBuf>,
    /// Directory for the data files.
    #[arg(long)]
    pub dir: PathBuf,
    /// Addresses of floors that replicate the files.
    #[arg(long)]
    pub follower: Vec<String>,
    /// Respond only after fsync; one fsync covers many requests.
    #[arg(long)]
    pub sync: bool,
}

/// Runs until the process is killed.
pub fn run(options: Options) -> Result<()> {
    let runtime = tokio::runtime::Builder::new_multi_thread().enable_all().build()?;
    runtime.block_on(async {
        let logs = Arc::new(Logs::new(options));
        if let Options { listen_tls: Some(address), key_store: Some(key_store), .. } = &logs.options {
            let (config, logs) = (tls::config(key_store)?, logs.clone());
            let serve = move |socket| tls::serve(socket, logs.clone(), config.clone());
            tokio::spawn(accept(TcpListener::bind(address).await?, serve));
        }
        accept(TcpListener::bind(&logs.options.listen).await?, |socket| serve::serve(socket, logs.clone()))
            .await
    })
}

async fn accept<F>(listener: TcpListener, serve: impl Fn(TcpStream) -> F) -> Result<()>
where
    F: Future<Output = Result<()>> + Send + 'static,
{
    loop {
        let (socket, _) = listener.accept().await?;
        socket.set_nodelay(true)?;
        tokio::spawn(serve(socket));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::load::closed::{self, Produce};
    use crate::load::{self, batch, consume};
    use std::path::Path;
    use std::sync::Weak;
    use std::time::Duration;

    async fn until(condition: impl Fn() -> bool) {
        let waited = async {
            while !condition() {
                tokio::time::sleep(Duration::from_millis(5)).await;
            }
        };
        tokio::time::timeout(Duration::from_mins(5), waited).await.expect("the condition holds in time");
    }

    #[tokio::test]
    async fn followers_release_forgotten_logs_too() {
        let dirs = [tempfile::tempdir().unwrap(), tempfile::tempdir().unwrap()];
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let following = Arc::new(Logs::new(options(dirs[1].path(), vec![])));
        let logs = following.clone();
        tokio::spawn(accept(listener, move |socket| serve::serve(socket, logs.clone())));
        let leading = Logs::new(options(dirs[0].path(), vec![address]));

        let batch = batch::of(1 << 10);
        let log = leading.create(b"log", &batch).unwrap();
        let end = log.append(&batch).unwrap();
        until(|| log.kept.iter().all(|kept| *kept.borrow() == end)).await;
        let held = [Arc::downgrade(&log), Arc::downgrade(&following.get(b"log").unwrap())];
        drop(log);
        leading.forget();
        following.forget();
        until(|| held.iter().all(|log| Weak::strong_count(log) == 0)).await;
    }

    #[tokio::test]
    async fn batches_return_unchanged_over_tls() {
        let dir = tempfile::tempdir().unwrap();
        let key_store = dir.path().join("tls.pem");
        std::fs::write(&key_store, load::tls::key_store()).unwrap();
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = format!("{}{}", load::tls::SCHEME, listener.local_addr().unwrap());
        let logs = Arc::new(Logs::new(Options { sync: false, ..options(dir.path(), vec![]) }));
        let config = tls::config(&key_store).unwrap();
        tokio::spawn(accept(listener, move |socket| tls::serve(socket, logs.clone(), config.clone())));

        let client = tokio::task::spawn_blocking(move || {
            let batch = batch::of(20 << 10);
            let work = Produce { topic: "t", partition: 0, acks: 1, batch: &batch, requests: 60, depth: 5 };
            closed::produce(&address, &work)?;
            consume::read(&address, topic_id("t"), 0, 60 * batch.len(), &batch)
        });
        assert_eq!(client.await.unwrap().unwrap(), 2, "responses of up to 1 MiB");
    }

    fn options(dir: &Path, follower: Vec<String>) -> Options {
        Options {
            listen: String::new(),
            listen_tls: None,
            key_store: None,
            dir: dir.into(),
            follower,
            sync: true,
        }
    }
}
