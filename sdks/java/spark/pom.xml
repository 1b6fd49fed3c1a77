<?xml version="1.0" encoding="UTF-8"?>
<!-- A separate project, so that building the SDK does not download Spark. -->
<project xmlns="http://maven.apache.org/POM/4.0.0">
  <modelVersion>4.0.0</modelVersion>

  <groupId>com.kimberlite</groupId>
  <artifactId>kimberlite-spark</artifactId>
  <version>1</version>

  <properties>
    <maven.compiler.release>25</maven.compiler.release>
    <maven.test.skip>true</maven.test.skip>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
  </properties>

  <dependencies>
    <dependency>
      <groupId>org.apache.spark</groupId>
      <artifactId>spark-sql_2.13</artifactId>
      <version>4.3.0</version>
      <scope>provided</scope>
    </dependency>
  </dependencies>

  <build>
    <finalName>kimberlite-spark</finalName>
    <plugins>
      <plugin>
        <artifactId>maven-resources-plugin</artifactId>
        <version>3.5.0</version>
      </plugin>
      <plugin>
        <artifactId>maven-compiler-plugin</artifactId>
        <version>3.16.0</version>
      </plugin>
      <plugin>
        <artifactId>maven-surefire-plugin</artifactId>
        <version>3.7.0</version>
      </plugin>
      <plugin>
        <artifactId>maven-jar-plugin</artifactId>
        <version>3.5.1</version>
      </plugin>
    </plugins>
  </build>

  <profiles>
    <!-- `cargo xtask test spark` sets kimberlite.jar, and kimberlite.programs to their directory. -->
    <profile>
      <id>test</id>
      <activation>
        <property>
          <name>kimberlite.jar</name>
        </property>
      </activation>
      <properties>
        <maven.test.skip>false</maven.test.skip>
        <!-- A zone other than UTC reveals times that are formatted or parsed as local. -->
        <argLine>-Duser.timezone=America/New_York -XX:TieredStopAtLevel=1 -XX:+UseSerialGC
          --enable-native-access=ALL-UNNAMED
          --add-opens=java.base/sun.nio.ch=ALL-UNNAMED --add-opens=java.base/sun.util.calendar=ALL-UNNAMED</argLine>
        <surefire.timeout>900</surefire.timeout>
      </properties>
      <dependencies>
        <dependency>
          <groupId>com.kimberlite</groupId>
          <artifactId>kimberlite-client</artifactId>
          <version>local</version>
          <scope>system</scope>
          <systemPath>${kimberlite.jar}</systemPath>
        </dependency>
        <dependency>
          <groupId>org.junit.jupiter</groupId>
          <artifactId>junit-jupiter</artifactId>
          <version>6.1.3</version>
          <scope>test</scope>
        </dependency>
      </dependencies>
    </profile>
  </profiles>
</project>
