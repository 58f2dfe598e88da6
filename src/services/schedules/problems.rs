//! The problems of a schedule for `drave status`.

use super::ObservedSchedule;
use common::problems::Problem;

impl ObservedSchedule {
    pub fn problems(&self) -> Vec<Problem> {
        let ObservedSchedule { topic, partition, target, stats, .. } = self;
        let mut problems = vec![];
        if self.is_paused {
            let remedy = format!("drave topic set {topic} --reset drave.schedule.paused");
            problems.push(
                Problem::new(format!("schedule {topic} is paused"), "due records are not delivered", remedy)
                    .warning(),
            );
        } else if let Some(obstacle) = &self.obstacle {
            let problem = format!("schedule {topic}-{partition} cannot deliver: {}", obstacle.reason);
            let problem =
                Problem::new(problem, "due records are not delivered", &obstacle.remedy).topic(target);
            problems.push(if self.is_stopped { problem } else { problem.warning() });
        }
        if stats.set_aside > 0 {
            problems.push(Problem::new(
                format!("schedule {topic}-{partition} has set aside {} of its records", stats.set_aside),
                "the target topic rejected these records",
                format!("`drave topic set-aside {topic}` shows why; then add --resend or --discard"),
            ));
        }
        if self.is_full {
            problems.push(Problem::new(
                format!("schedule {topic}-{partition} is full"),
                "producers are blocked",
                "cancel pending records, or raise drave.schedule.max.records",
            ));
        }
        if let Some(mistake) = self.mistake {
            let summary =
                format!("in the last hour, schedule {topic}-{partition} has received records with {mistake}");
            problems.push(Problem::new(summary, mistake.consequence(), mistake.remedy()).warning());
        }
        problems.extend(self.unused_target_partitions());
        problems.into_iter().map(|problem| problem.topic(topic)).collect()
    }

    /// The broker cannot repartition by key, because it does not know the producers' partitioner.
    fn unused_target_partitions(&self) -> Option<Problem> {
        let ObservedSchedule { topic, target, .. } = self;
        let (used, all) = self.partition_counts.filter(|(used, all)| used < all)?;
        let problem = Problem::new(
            format!("schedule {topic} delivers to only {used} of the {all} partitions of {target}"),
            "the load is skewed, and scheduled records are not partitioned by key like other records",
            format!(
                "run `drave topic set {topic} --partitions {all}`; this moves keys, so a client that cancels a \
                 pending record must then send its tombstone to every partition, as drave produce does"
            ),
        );
        Some(problem.topic(target).warning())
    }
}
