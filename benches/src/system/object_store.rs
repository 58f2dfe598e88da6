//! MinIO on the loopback interface, and a proxy that delays and counts its requests.

use super::Programs;
use super::process::Process;
use crate::measure::own_cpu;
use anyhow::{Context, Result, ensure};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Shutdown, TcpListener, TcpStream};
use std::path::Path;
use std::process::Command;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread;
use std::time::{Duration, Instant};
use tempfile::TempDir;

const KEY: &str = "benchmark";
const PUBLIC_READS: &str = r#"{"Version":"2012-10-17","Statement":[
    {"Effect":"Allow","Principal":"*","Action":"s3:GetObject","Resource":"arn:aws:s3:::records/*"}]}"#;

pub struct Minio {
    _process: Process,
    _dir: TempDir,
}

pub struct StoreProxy {
    pub address: String,
    /// PUT, POST and DELETE requests.
    pub writes: Arc<AtomicUsize>,
}

impl Minio {
    pub const ADDRESS: &str = "127.0.0.1:29390";

    /// It has the lowest priority, because it stands for other machines.
    pub fn start(programs: &Programs) -> Result<Minio> {
        let dir = tempfile::Builder::new().prefix("drave-bench-").tempdir_in(&programs.scratch)?;
        let mut command = Command::new("chrt");
        command.args(["--idle", "0"]).arg(programs.minio.as_ref().context("no MinIO")?);
        command.args(["server", "data", "--quiet", "--address", Minio::ADDRESS]);
        command.current_dir(dir.path()).env("HOME", dir.path()).env("MINIO_CI_CD", "on");
        command.envs(["MINIO_ROOT_USER", "MINIO_ROOT_PASSWORD"].map(|name| (name, KEY)));
        command.envs(["MINIO_UPDATE", "MINIO_CALLHOME_ENABLE", "MINIO_BROWSER"].map(|name| (name, "off")));
        let mut process = Process::start(&mut command, &dir.path().join("log"))?;
        process.await_listener(Minio::ADDRESS)?;
        curl("", &["-X", "PUT"])?;
        curl("?policy=", &["-X", "PUT", "-H", "content-type: application/json", "-d", PUBLIC_READS])?;
        Ok(Minio { _process: process, _dir: dir })
    }

    /// The value of `drave.remote.storage.options`.
    pub fn options(address: &str) -> String {
        format!(
            "endpoint=http://{address},allow_http=true,region=us-east-1,access_key_id={KEY},secret_access_key={KEY}"
        )
    }

    pub fn upload(file: &Path, bytes_per_second: usize) -> Result<()> {
        curl("/plain", &["-T", &file.to_string_lossy(), "--limit-rate", &bytes_per_second.to_string()])
            .map(drop)
    }

    /// Downloads all objects of at least `range_bytes` with unsigned requests, and discards them. Returns MB/s, and
    /// this process's CPU seconds per GB.
    pub fn download(address: &str, connections: usize, range_bytes: usize) -> Result<(f64, f64)> {
        let mut requests = vec![];
        for object in curl("", &[])?.split("<Contents>").skip(1) {
            let field =
                |name| object.split(name).nth(1).and_then(|rest| rest.split('<').next()).context("a listing");
            let (key, size): (_, usize) = (field("<Key>")?, field("<Size>")?.parse()?);
            requests.extend((0..size / range_bytes).map(|nth| {
                let (first, last) = (nth * range_bytes, (nth + 1) * range_bytes - 1);
                format!(
                    "GET /records/{key} HTTP/1.1\r\nHost: {address}\r\nRange: bytes={first}-{last}\r\n\r\n"
                )
            }));
        }
        let (next, begun, cpu) = (AtomicUsize::new(0), Instant::now(), own_cpu());
        let download = || {
            let (mut socket, mut body) = (BufReader::new(TcpStream::connect(address)?), vec![0; range_bytes]);
            while let Some(request) = requests.get(next.fetch_add(1, Ordering::Relaxed)) {
                socket.get_mut().write_all(request.as_bytes())?;
                let head = read_http_head(&mut socket)?;
                ensure!(head.starts_with("HTTP/1.1 206"), "{head}");
                socket.read_exact(&mut body)?;
            }
            Ok(())
        };
        thread::scope(|scope| {
            let threads: Vec<_> = (0..connections).map(|_| scope.spawn(download)).collect();
            threads.into_iter().try_for_each(|thread| thread.join().expect("a download does not panic"))
        })?;
        let gb = (requests.len() * range_bytes) as f64 / 1e9;
        Ok((gb * 1e3 / begun.elapsed().as_secs_f64(), (own_cpu() - cpu).as_secs_f64() / gb))
    }
}

fn curl(query: &str, args: &[&str]) -> Result<String> {
    let mut curl = Command::new("curl");
    curl.args("-sSf --retry 6 --noproxy * --aws-sigv4 aws:amz:us-east-1:s3 -H x-amz-content-sha256:UNSIGNED-PAYLOAD".split(' '));
    let output = curl
        .args(args)
        .args(["-u", &format!("{KEY}:{KEY}"), &format!("http://{}/records{query}", Minio::ADDRESS)])
        .output()?;
    ensure!(output.status.success(), "{}", String::from_utf8_lossy(&output.stderr));
    Ok(String::from_utf8(output.stdout)?)
}

fn read_http_head(socket: &mut impl BufRead) -> Result<String> {
    let mut head = String::new();
    while !head.ends_with("\r\n\r\n") {
        ensure!(socket.read_line(&mut head)? > 0, "the connection is closed");
    }
    Ok(head)
}

/// Reads a response, which must have the status 200.
pub fn read_http_body(socket: &mut impl BufRead) -> Result<Vec<u8>> {
    let head = read_http_head(socket)?;
    let mut body = vec![0; content_length(&head)? as usize];
    socket.read_exact(&mut body)?;
    ensure!(head.starts_with("HTTP/1.1 200"), "{head}{}", String::from_utf8_lossy(&body));
    Ok(body)
}

fn content_length(head: &str) -> Result<u64> {
    Ok(head.lines().find_map(|line| line.strip_prefix("content-length: ")).map_or(Ok(0), str::parse)?)
}

impl StoreProxy {
    /// Listens until the process ends.
    pub fn start(delay: Duration) -> Result<StoreProxy> {
        let listener = TcpListener::bind("127.0.0.1:0")?;
        let proxy = StoreProxy { address: listener.local_addr()?.to_string(), writes: Arc::default() };
        let writes = proxy.writes.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let writes = writes.clone();
                thread::spawn(move || forward(&client, delay, &writes));
            }
        });
        Ok(proxy)
    }
}

fn forward(client: &TcpStream, delay: Duration, writes: &AtomicUsize) -> Result<()> {
    let server = &TcpStream::connect(Minio::ADDRESS)?;
    client.set_nodelay(true).and(server.set_nodelay(true))?;
    let [mut requests, mut responses] =
        [client, server].map(|socket| BufReader::with_capacity(256 << 10, socket));
    let mut forward_request = || -> Result<u64> {
        let head = read_http_head(&mut requests)?;
        writes.fetch_add(usize::from(!head.starts_with("GET")), Ordering::Relaxed);
        thread::sleep(delay);
        let length = content_length(&head)?;
        Ok(io::copy(&mut head.as_bytes().chain(requests.by_ref().take(length)), &mut &*server)?)
    };
    thread::scope(|scope| {
        scope.spawn(|| io::copy(&mut responses, &mut &*client).and(client.shutdown(Shutdown::Both)));
        while forward_request().is_ok() {}
        Ok(server.shutdown(Shutdown::Both)?)
    })
}
