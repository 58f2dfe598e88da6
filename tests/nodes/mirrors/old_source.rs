//! A source behind a proxy that offers only the API versions of Kafka 2.1.

use super::node;
use super::traps::replace_tail;
use crate::fixtures::mirrors::SMALL;
use crate::fixtures::user::User;
use crate::support::broker::Broker;
use std::io::{self, Read, Write};
use std::net::{TcpListener, TcpStream};
use std::thread;

const API_VERSIONS: i16 = 18;
/// The highest version of each API, by key.
const VERSIONS: [i16; 43] = [
    7, 10, 4, 7, 1, 0, 4, 1, 6, 5, 2, 3, 2, 2, 2, 2, 2, 1, 2, 3, 3, 1, 1, 2, 1, 1, 1, 0, 2, 1, 1, 1, 2, 1, 1,
    1, 0, 1, 1, 1, 1, 1, 1,
];

pub(super) fn read_frame(socket: &mut TcpStream) -> io::Result<Vec<u8>> {
    let mut length = [0; 4];
    socket.read_exact(&mut length)?;
    let mut frame = vec![0; u32::from_be_bytes(length) as usize];
    socket.read_exact(&mut frame).map(|()| frame)
}

pub(super) fn write_frame(socket: &mut TcpStream, frame: &[u8]) -> io::Result<()> {
    socket.write_all(&[&(frame.len() as u32).to_be_bytes(), frame].concat())
}

fn forward(mut client: TcpStream, address: &str) -> io::Result<()> {
    let mut server = TcpStream::connect(address)?;
    loop {
        let request = read_frame(&mut client)?;
        let [key, version] = [0, 2].map(|at| i16::from_be_bytes([request[at], request[at + 1]]));
        let answer = |numbers: Vec<i16>| {
            request[4..8].iter().copied().chain(numbers.into_iter().flat_map(i16::to_be_bytes)).collect()
        };
        let ranges = (0..).zip(VERSIONS).flat_map(|(key, max)| [key, 0, max]);
        let response: Vec<u8> = match (key, version) {
            (API_VERSIONS, 0) => answer([0, 0, VERSIONS.len() as i16].into_iter().chain(ranges).collect()),
            (API_VERSIONS, _) => answer(vec![35, 0, 0]),
            _ if VERSIONS.get(key as usize) < Some(&version) => return Ok(()),
            _ => write_frame(&mut server, &request).and_then(|()| read_frame(&mut server))?,
        };
        write_frame(&mut client, &response)?;
    }
}

pub(super) fn start_proxy(listener: TcpListener, address: String) {
    let address: &str = address.leak();
    thread::spawn(move || {
        listener.incoming().flatten().for_each(|client| drop(thread::spawn(move || forward(client, address))))
    });
}

#[test]
#[ignore = "slow"]
fn a_source_without_topic_ids_and_divergence_checks_is_mirrored() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let (old, (_destination, new)) = (User::of(&listener.local_addr().unwrap().to_string()), node());
    let mut source = Broker::start(
        &[&SMALL[..], &[("advertised.listeners", &format!("PLAINTEXT://{}", old.address))]].concat(),
    );
    start_proxy(listener, source.address());
    ["t", "orders"].iter().for_each(|topic| _ = old.drave(&format!("topic create {topic} -p 1 -r 1")).ok());
    old.write("orders", 0..2);
    old.values("orders --group readers");
    old.write("orders", 2..4);
    new.follow(&old);
    replace_tail(&mut source, &old, &new);
    new.drave("mirror promote m --topic orders --yes").ok();
    assert_eq!(new.values("orders --group readers"), "2 3");
}
