import java.time.Duration;
import java.util.ArrayList;
import java.util.Collection;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.Optional;
import java.util.Properties;
import java.util.Set;
import java.util.UUID;
import org.apache.kafka.clients.admin.Admin;
import org.apache.kafka.clients.admin.AlterConfigOp;
import org.apache.kafka.clients.admin.Config;
import org.apache.kafka.clients.admin.ConfigEntry;
import org.apache.kafka.clients.admin.ConsumerGroupListing;
import org.apache.kafka.clients.admin.DescribeClusterOptions;
import org.apache.kafka.clients.admin.DescribeConfigsOptions;
import org.apache.kafka.clients.admin.DescribeConsumerGroupsOptions;
import org.apache.kafka.clients.admin.NewPartitions;
import org.apache.kafka.clients.admin.NewTopic;
import org.apache.kafka.clients.admin.OffsetSpec;
import org.apache.kafka.clients.admin.RecordsToDelete;
import org.apache.kafka.clients.consumer.ConsumerRecord;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.consumer.OffsetAndMetadata;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.Node;
import org.apache.kafka.common.TopicPartition;
import org.apache.kafka.common.TopicPartitionReplica;
import org.apache.kafka.common.acl.AccessControlEntry;
import org.apache.kafka.common.acl.AclBinding;
import org.apache.kafka.common.acl.AclBindingFilter;
import org.apache.kafka.common.acl.AclOperation;
import org.apache.kafka.common.acl.AclPermissionType;
import org.apache.kafka.common.config.ConfigResource;
import org.apache.kafka.common.quota.ClientQuotaAlteration;
import org.apache.kafka.common.quota.ClientQuotaEntity;
import org.apache.kafka.common.quota.ClientQuotaFilter;
import org.apache.kafka.common.resource.PatternType;
import org.apache.kafka.common.resource.ResourcePattern;
import org.apache.kafka.common.resource.ResourceType;

/**
 * Uses a cluster as applications and operators do: topics, an idempotent producer, a group, a transaction with offsets,
 * administration.
 *
 * <p>One compiled class runs with the clients 2.6 to 4.3, so it only calls methods that all of them have.
 * The arguments are the bootstrap servers and a prefix for all names.
 */
public final class UseCluster implements AutoCloseable {
    private static final int RECORDS = 100;
    private static final double SCALE = Double.parseDouble(System.getenv().getOrDefault("DRAVE_TEST_TIMEOUT_SCALE", "1"));
    private static final Duration TIMEOUT = Duration.ofSeconds(Math.round(120 * SCALE));

    private final String servers;
    private final String topic;
    private final String copy;
    private final String group;
    private final TopicPartition source;
    private final Admin admin;

    private UseCluster(String servers, String prefix) {
        this.servers = servers;
        topic = prefix + "-orders";
        copy = prefix + "-copy";
        group = prefix + "-readers";
        source = new TopicPartition(topic, 0);
        admin = Admin.create(settings(Map.of()));
    }

    public static void main(String[] args) throws Exception {
        try (UseCluster cluster = new UseCluster(args[0], args[1])) {
            cluster.createTopics();
            cluster.produce();
            cluster.copyInTransactions();
            cluster.describeNodes();
            cluster.changeSettings();
            cluster.manageGroups();
            cluster.manageAcls();
            cluster.manageQuotas();
            cluster.deleteAll();
        }
        System.out.println("ok");
    }

    private void createTopics() throws Exception {
        Map<String, String> compacted = Map.of("cleanup.policy", "compact");
        NewTopic output = new NewTopic(copy, Optional.empty(), Optional.empty()).configs(compacted);
        admin.createTopics(List.of(new NewTopic(topic, 1, (short) 1), output)).all().get();
        check(admin.listTopics().names().get().containsAll(Set.of(topic, copy)), "the topics are listed");
    }

    private void produce() throws Exception {
        try (KafkaProducer<String, String> producer = producer(Map.of("enable.idempotence", "true"))) {
            for (int number = 0; number < RECORDS; number++) {
                producer.send(new ProducerRecord<>(topic, 0, "key", String.valueOf(number)));
            }
            producer.flush();
            long offset = producer.send(new ProducerRecord<>(topic, 0, "key", "last")).get().offset();
            check(offset == RECORDS, "the records have consecutive offsets: " + offset);
        }
    }

    /** The second transaction is aborted, so that its offsets and records do not count. */
    private void copyInTransactions() throws Exception {
        Map<String, String> transactional = Map.of("transactional.id", topic);
        try (KafkaProducer<String, String> producer = producer(transactional);
                KafkaConsumer<String, String> consumer = consumer(group)) {
            producer.initTransactions();
            consumer.subscribe(List.of(topic));
            List<ConsumerRecord<String, String>> read = read(consumer, RECORDS + 1);
            for (boolean commits : new boolean[] {true, false}) {
                producer.beginTransaction();
                read.forEach(record -> producer.send(new ProducerRecord<>(copy, record.key(), record.value())));
                OffsetAndMetadata next = new OffsetAndMetadata(commits ? read.size() : 1, "copied");
                producer.sendOffsetsToTransaction(Map.of(source, next), consumer.groupMetadata());
                if (commits) producer.commitTransaction();
                else producer.abortTransaction();
            }
            long committed = consumer.committed(Set.of(source)).get(source).offset();
            check(committed == read.size(), "the committed transaction has moved the group: " + committed);
            describeGroup();
        }
        try (KafkaConsumer<String, String> consumer = consumer(group + "-of-copies")) {
            consumer.subscribe(List.of(copy));
            check(read(consumer, RECORDS + 1).size() == RECORDS + 1, "each record is copied once");
        }
    }

    /** While it has a member. */
    private void describeGroup() throws Exception {
        DescribeConsumerGroupsOptions options = new DescribeConsumerGroupsOptions().includeAuthorizedOperations(true);
        var description = admin.describeConsumerGroups(List.of(group), options).all().get().get(group);
        check(description.members().size() == 1, "the group has a member: " + description);
        check(description.authorizedOperations().contains(AclOperation.READ), "operations: " + description);
    }

    private void describeNodes() throws Exception {
        var cluster = admin.describeCluster(new DescribeClusterOptions().includeAuthorizedOperations(true));
        check(cluster.authorizedOperations().get().contains(AclOperation.ALTER), "the cluster names the operations");
        check(cluster.clusterId().get() != null && cluster.controller().get() != null, "the cluster has a controller");
        Collection<Node> nodes = cluster.nodes().get();
        ArrayList<TopicPartitionReplica> replicas = new ArrayList<>();
        for (Node node : nodes) replicas.add(new TopicPartitionReplica(topic, 0, node.id()));
        var places = admin.describeReplicaLogDirs(replicas).all().get().values();
        check(places.stream().anyMatch(place -> place.getCurrentReplicaLogDir() != null), "a node has the replica");
        check(admin.listPartitionReassignments().reassignments().get().isEmpty(), "no partition moves");
    }

    private void changeSettings() throws Exception {
        int node = admin.describeCluster().nodes().get().iterator().next().id();
        ConfigResource broker = new ConfigResource(ConfigResource.Type.BROKER, String.valueOf(node));
        ConfigResource own = new ConfigResource(ConfigResource.Type.TOPIC, topic);
        AlterConfigOp hour = new AlterConfigOp(new ConfigEntry("retention.ms", "3600000"), AlterConfigOp.OpType.SET);
        admin.incrementalAlterConfigs(Map.of(own, List.of(hour))).all().get();
        DescribeConfigsOptions details = new DescribeConfigsOptions().includeSynonyms(true).includeDocumentation(true);
        Map<ConfigResource, Config> found = admin.describeConfigs(List.of(broker, own), details).all().get();
        ConfigEntry retention = found.get(own).get("retention.ms");
        check(retention.value().equals("3600000"), "the retention has changed: " + retention);
        check(retention.source() == ConfigEntry.ConfigSource.DYNAMIC_TOPIC_CONFIG, "its source: " + retention);
        check(found.get(broker).get("node.id") != null, "the node has settings");
        admin.createPartitions(Map.of(topic, NewPartitions.increaseTo(3))).all().get();
        admin.deleteRecords(Map.of(source, RecordsToDelete.beforeOffset(10))).all().get();
        long first = admin.listOffsets(Map.of(source, OffsetSpec.earliest())).all().get().get(source).offset();
        check(first == 10, "the first records are deleted: " + first);
    }

    private void manageGroups() throws Exception {
        Collection<ConsumerGroupListing> groups = admin.listConsumerGroups().all().get();
        check(groups.stream().anyMatch(listed -> listed.groupId().equals(group)), "the group is listed: " + groups);
        admin.alterConsumerGroupOffsets(group, Map.of(source, new OffsetAndMetadata(42))).all().get();
        var offsets = admin.listConsumerGroupOffsets(group).partitionsToOffsetAndMetadata().get();
        check(offsets.get(source).offset() == 42, "the offset has changed: " + offsets);
        admin.deleteConsumerGroupOffsets(group, Set.of(source)).all().get();
        admin.deleteConsumerGroups(List.of(group)).all().get();
    }

    private void manageAcls() throws Exception {
        ResourcePattern resource = new ResourcePattern(ResourceType.TOPIC, topic, PatternType.PREFIXED);
        AclBinding own = new AclBinding(
                resource, new AccessControlEntry("User:ana", "*", AclOperation.READ, AclPermissionType.ALLOW));
        admin.createAcls(List.of(own)).all().get();
        Collection<AclBinding> all = admin.describeAcls(AclBindingFilter.ANY).values().get();
        check(all.contains(own), "the ACL is listed: " + all);
        check(admin.deleteAcls(List.of(own.toFilter())).all().get().equals(List.of(own)), "the ACL is deleted");
    }

    private void manageQuotas() throws Exception {
        ClientQuotaEntity user = new ClientQuotaEntity(Map.of(ClientQuotaEntity.USER, topic));
        for (Double rate : new Double[] {1e6, null}) {
            ClientQuotaAlteration.Op rateOfProducers = new ClientQuotaAlteration.Op("producer_byte_rate", rate);
            admin.alterClientQuotas(List.of(new ClientQuotaAlteration(user, List.of(rateOfProducers)))).all().get();
            var quotas = admin.describeClientQuotas(ClientQuotaFilter.all()).entities().get();
            check(quotas.containsKey(user) == (rate != null), "the quota has changed: " + quotas);
        }
    }

    private void deleteAll() throws Exception {
        admin.deleteTopics(List.of(topic, copy)).all().get();
    }

    private static List<ConsumerRecord<String, String>> read(KafkaConsumer<String, String> consumer, int count) {
        ArrayList<ConsumerRecord<String, String>> read = new ArrayList<>();
        long end = System.nanoTime() + TIMEOUT.toNanos();
        while (read.size() < count && System.nanoTime() < end) {
            consumer.poll(Duration.ofMillis(100)).forEach(read::add);
        }
        check(read.size() == count, read.size() + " of " + count + " records are read");
        return read;
    }

    private KafkaProducer<String, String> producer(Map<String, String> own) {
        Properties settings = settings(own);
        settings.put("key.serializer", "org.apache.kafka.common.serialization.StringSerializer");
        settings.put("value.serializer", "org.apache.kafka.common.serialization.StringSerializer");
        return new KafkaProducer<>(settings);
    }

    private KafkaConsumer<String, String> consumer(String name) {
        Map<String, String> own = new HashMap<>(Map.of("group.id", name, "auto.offset.reset", "earliest"));
        own.put("isolation.level", "read_committed");
        own.put("enable.auto.commit", "false");
        own.put("key.deserializer", "org.apache.kafka.common.serialization.StringDeserializer");
        own.put("value.deserializer", "org.apache.kafka.common.serialization.StringDeserializer");
        return new KafkaConsumer<>(settings(own));
    }

    private Properties settings(Map<String, String> own) {
        Properties settings = new Properties();
        settings.put("bootstrap.servers", servers);
        settings.put("client.id", UUID.randomUUID().toString());
        settings.putAll(own);
        return settings;
    }

    private static void check(boolean holds, String what) {
        if (!holds) throw new AssertionError("not true: " + what);
    }

    @Override
    public void close() {
        admin.close();
    }
}
