import com.google.protobuf.Descriptors.Descriptor;
import com.google.protobuf.Descriptors.FieldDescriptor;
import com.google.protobuf.DynamicMessage;
import com.google.protobuf.Message;
import io.confluent.kafka.schemaregistry.client.rest.entities.SchemaReference;
import io.confluent.kafka.schemaregistry.protobuf.ProtobufSchema;
import java.time.Duration;
import java.util.ArrayList;
import java.util.HashMap;
import java.util.List;
import java.util.Map;
import java.util.function.Function;
import org.apache.avro.Schema;
import org.apache.avro.SchemaBuilder;
import org.apache.avro.generic.GenericRecord;
import org.apache.avro.generic.GenericRecordBuilder;
import org.apache.kafka.clients.consumer.KafkaConsumer;
import org.apache.kafka.clients.producer.KafkaProducer;
import org.apache.kafka.clients.producer.ProducerRecord;
import org.apache.kafka.common.TopicPartition;

/**
 * Appends a customer to each of three topics with Confluent's serializers, and prints the cities of all customers that
 * the deserializers then read. Each schema references that of an address.
 *
 * <p>Arguments: BOOTSTRAP REGISTRY_URL
 */
public final class ConfluentSerializers {
    private static final String AVRO = "io.confluent.kafka.serializers.KafkaAvro";
    private static final String PROTOBUF = "io.confluent.kafka.serializers.protobuf.KafkaProtobuf";
    private static final Map<String, Object> COMMON = new HashMap<>();

    public static void main(String[] args) throws Exception {
        COMMON.put("bootstrap.servers", args[0]);
        COMMON.put("schema.registry.url", args[1]);
        COMMON.put("key.serializer", "org.apache.kafka.common.serialization.StringSerializer");
        COMMON.put("key.deserializer", "org.apache.kafka.common.serialization.StringDeserializer");
        // The serializer looks up its own schema, in which the address is written out.
        Map<String, Object> lookUp = Map.of("auto.register.schemas", false);
        exchange("avro", AVRO, lookUp, avroCustomer(), ConfluentSerializers::avroCity);
        Map<String, Object> latest = Map.of("auto.register.schemas", false, "use.latest.version", true);
        exchange("protobuf", PROTOBUF, latest, protobufCustomer(), ConfluentSerializers::protobufCity);
        // The serializer registers the schema and its reference.
        exchange("generated", PROTOBUF, Map.of(), protobufCustomer(), ConfluentSerializers::protobufCity);
    }

    private static <T> void exchange(
            String topic, String format, Map<String, Object> settings, T customer, Function<T, Object> city)
            throws Exception {
        Map<String, Object> config = new HashMap<>(COMMON);
        config.putAll(settings);
        config.put("value.serializer", format + "Serializer");
        config.put("value.deserializer", format + "Deserializer");
        long last;
        try (KafkaProducer<String, T> producer = new KafkaProducer<>(config)) {
            last = producer.send(new ProducerRecord<>(topic, customer)).get().offset();
        }
        List<Object> cities = new ArrayList<>();
        try (KafkaConsumer<String, T> consumer = new KafkaConsumer<>(config)) {
            TopicPartition partition = new TopicPartition(topic, 0);
            consumer.assign(List.of(partition));
            consumer.seek(partition, 0);
            while (cities.size() <= last) {
                consumer.poll(Duration.ofSeconds(1)).forEach(record -> cities.add(city.apply(record.value())));
            }
        }
        System.out.println(topic + " " + cities);
    }

    private static GenericRecord avroCustomer() {
        Schema address = SchemaBuilder.record("Address").fields().requiredString("city").endRecord();
        Schema customer = SchemaBuilder.record("Customer").fields().name("address").type(address).noDefault().endRecord();
        GenericRecord rome = new GenericRecordBuilder(address).set("city", "Rome").build();
        return new GenericRecordBuilder(customer).set("address", rome).build();
    }

    private static Object avroCity(GenericRecord customer) {
        return ((GenericRecord) customer.get("address")).get("city");
    }

    private static Message protobufCustomer() {
        String head = "syntax = \"proto3\"; package shop; ";
        Descriptor customer = new ProtobufSchema(
                        head + "import \"address.proto\"; message Customer { Address address = 1; }",
                        List.of(new SchemaReference("address.proto", "address.proto", 1)),
                        Map.of("address.proto", head + "message Address { string city = 1; }"),
                        null,
                        null)
                .toDescriptor();
        FieldDescriptor field = customer.findFieldByName("address");
        Descriptor address = field.getMessageType();
        Message rome = DynamicMessage.newBuilder(address).setField(address.findFieldByName("city"), "Rome").build();
        return DynamicMessage.newBuilder(customer).setField(field, rome).build();
    }

    private static Object protobufCity(Message customer) {
        return field((Message) field(customer, "address"), "city");
    }

    private static Object field(Message message, String name) {
        return message.getField(message.getDescriptorForType().findFieldByName(name));
    }
}
