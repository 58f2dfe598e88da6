use super::*;
use transport::messages::GroupId;
use transport::messages::streams_group_heartbeat_request as request;

fn names<const N: usize>(names: [&str; N]) -> Vec<TopicName> {
    names.into_iter().map(|name| TopicName(text(name))).collect()
}

fn internal(name: &str) -> request::TopicInfo {
    request::TopicInfo::default().with_name(TopicName(text(name)))
}

/// Counts the words of `lines`.
fn subtopology() -> request::Subtopology {
    request::Subtopology::default()
        .with_subtopology_id(text("0"))
        .with_source_topics(names(["lines"]))
        .with_repartition_source_topics(vec![internal("words")])
        .with_state_changelog_topics(vec![internal("counts")])
}

fn topology(subtopologies: Vec<request::Subtopology>) -> request::Topology {
    request::Topology::default().with_epoch(1).with_subtopologies(subtopologies)
}

fn joining() -> StreamsGroupHeartbeatRequest {
    StreamsGroupHeartbeatRequest::default()
        .with_group_id(GroupId(text("g")))
        .with_member_id(text("m"))
        .with_rebalance_timeout_ms(1_000)
        .with_topology(Some(topology(vec![subtopology()])))
        .with_active_tasks(Some(vec![]))
        .with_standby_tasks(Some(vec![]))
        .with_warmup_tasks(Some(vec![]))
}

fn tasks(partitions: Vec<i32>) -> Vec<request::TaskIds> {
    vec![request::TaskIds::default().with_subtopology_id(text("0")).with_partitions(partitions)]
}

#[test]
fn a_member_joins_with_its_topology_and_without_tasks() {
    assert_eq!(check(&joining()), Ok(()));
    let invalid = [
        joining().with_member_id(text("")),
        joining().with_group_id(GroupId(text(""))),
        joining().with_rack_id(Some(text(""))),
        joining().with_instance_id(Some(text(""))),
        joining().with_topology(None).with_member_epoch(PAUSE_EPOCH),
        joining().with_topology(None).with_member_epoch(PAUSE_EPOCH - 1),
        joining().with_rebalance_timeout_ms(-1),
        joining().with_topology(None),
        joining().with_active_tasks(Some(tasks(vec![0]))),
        joining().with_warmup_tasks(None),
    ];
    for request in invalid {
        assert!(check(&request).is_err(), "{request:?}");
    }
}

#[test]
fn a_later_heartbeat_has_no_topology_and_all_tasks_or_none() {
    let later = joining().with_member_epoch(3).with_topology(None);
    let unchanged = later.clone().with_active_tasks(None).with_standby_tasks(None).with_warmup_tasks(None);
    assert_eq!(check(&later.clone().with_active_tasks(Some(tasks(vec![0, 1])))), Ok(()));
    assert_eq!(check(&unchanged), Ok(()));
    assert_eq!(owned(&unchanged), None);
    assert!(check(&later.clone().with_standby_tasks(None)).is_err());
    assert!(check(&later.clone().with_active_tasks(Some(tasks(vec![0; TASKS_MAX])))).is_err());
    assert!(check(&joining().with_member_epoch(3)).is_err());
}

#[test]
fn a_topology_that_could_never_work_is_refused() {
    let code = |subtopologies| topology::command(&topology(subtopologies)).map_err(|(code, _)| code);
    assert_eq!(code(vec![subtopology()]).map(|topology| topology.subtopologies.len()), Ok(1));
    let group = request::CopartitionGroup::default().with_source_topics(vec![0]);
    let valid = subtopology().with_copartition_groups(vec![group.clone()]);
    assert!(code(vec![valid]).is_ok());
    let invalid = [
        request::Subtopology::default().with_repartition_sink_topics(names(["out"])),
        subtopology().with_source_topics(names(["a/b"])),
        subtopology().with_source_topics(names(["__consumer_offsets"])),
        subtopology().with_state_changelog_topics(vec![internal("counts").with_partitions(1)]),
        subtopology().with_copartition_groups(vec![group.clone().with_source_topics(vec![1])]),
        subtopology().with_copartition_groups(vec![group.with_repartition_source_topics(vec![-1])]),
    ];
    for subtopology in invalid {
        assert_eq!(code(vec![subtopology]).unwrap_err(), ErrorCode::StreamsInvalidTopology);
    }
    let others = subtopology().with_source_topics(names(["others"])).with_repartition_source_topics(vec![]);
    assert!(code(vec![subtopology(), others.clone().with_subtopology_id(text("1"))]).is_ok());
    for second in [others, subtopology().with_subtopology_id(text("1"))] {
        let code = code(vec![subtopology(), second]).unwrap_err();
        assert_eq!(code, ErrorCode::StreamsInvalidTopology, "the id or a source topic is not unique");
    }
    let endless = request::CopartitionGroup::default().with_source_topics(vec![0; 10_000]);
    let with_endless_group = subtopology().with_copartition_groups(vec![endless]);
    assert_eq!(code(vec![with_endless_group]).unwrap_err(), ErrorCode::InvalidRequest);
    let with_regex = subtopology().with_source_topic_regex(vec![text("t.*")]);
    assert_eq!(code(vec![with_regex]).unwrap_err(), ErrorCode::InvalidRequest);
}

#[test]
fn the_order_of_subtopologies_and_copartition_groups_has_no_meaning() {
    let group = |sources: &[i16]| request::CopartitionGroup::default().with_source_topics(sources.into());
    let joins = |groups: Vec<request::CopartitionGroup>| {
        let joined = subtopology().with_source_topics(names(["lines", "places", "times"]));
        joined.with_copartition_groups(groups)
    };
    let others =
        request::Subtopology::default().with_subtopology_id(text("1")).with_source_topics(names(["others"]));
    let first = topology(vec![joins(vec![group(&[0, 1]), group(&[2])]), others.clone()]);
    let second = topology(vec![others, joins(vec![group(&[2]), group(&[1, 0])])]);
    assert_eq!(topology::command(&first).unwrap(), topology::command(&second).unwrap());
}

#[test]
fn a_response_has_tasks_by_role_and_subtopology() {
    let ids: [Arc<str>; 2] = ["0".into(), "1".into()];
    let task = |role, at: usize, partition| Task::new(role, &ids[at], partition);
    let tasks = [
        task(TaskRole::Active, 0, 0),
        task(TaskRole::Active, 0, 2),
        task(TaskRole::Active, 1, 1),
        task(TaskRole::Standby, 1, 0),
    ];
    let accepted = StreamsHeartbeatAccepted { epoch: 4, tasks: Some(tasks.into()), ..Default::default() };
    let response = response("m".to_owned(), accepted, None);
    let listed = |tasks: Option<Vec<TaskIds>>| {
        let tasks = tasks.unwrap().into_iter();
        tasks.map(|tasks| (tasks.subtopology_id.to_string(), tasks.partitions)).collect::<Vec<_>>()
    };
    assert_eq!(listed(response.active_tasks), [("0".to_owned(), vec![0, 2]), ("1".to_owned(), vec![1])]);
    assert_eq!(listed(response.standby_tasks), [("1".to_owned(), vec![0])]);
    assert!(listed(response.warmup_tasks).is_empty());
    assert_eq!(response.status, Some(vec![]), "clients fail without the list");
}
