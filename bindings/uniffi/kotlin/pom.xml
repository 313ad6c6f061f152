<?xml version="1.0" encoding="UTF-8"?>
<!-- `make kotlin` builds this: it first puts the native library, and the sources that call it, in dist/uniffi. -->
<project xmlns="http://maven.apache.org/POM/4.0.0" xmlns:xsi="http://www.w3.org/2001/XMLSchema-instance"
         xsi:schemaLocation="http://maven.apache.org/POM/4.0.0 http://maven.apache.org/xsd/maven-4.0.0.xsd">
  <modelVersion>4.0.0</modelVersion>

  <groupId>io.distkv</groupId>
  <artifactId>distkv</artifactId>
  <version>0.5.0</version>
  <name>distkv</name>
  <description>A strongly consistent, distributed key-value store inside your process</description>
  <licenses>
    <license>
      <name>Apache-2.0</name>
    </license>
  </licenses>

  <properties>
    <project.build.sourceEncoding>UTF-8</project.build.sourceEncoding>
    <dist>${project.basedir}/../../../dist</dist>
    <kotlin.version>2.4.21</kotlin.version>
    <!-- The compiler and the tests run too briefly to gain from the optimizing JIT. The Kotlin plugin adds the dash. -->
    <kotlin.compiler.daemon.jvmArgs>XX:TieredStopAtLevel=1</kotlin.compiler.daemon.jvmArgs>
    <argLine>-XX:TieredStopAtLevel=1</argLine>
    <!-- JNA's name for the platform that the library in dist was built for. Default: this machine's. -->
    <native.platform>${native.os}-${native.arch}</native.platform>
    <native.os>linux</native.os>
    <native.arch>x86-64</native.arch>
  </properties>

  <profiles>
    <profile>
      <id>macos</id>
      <activation><os><family>mac</family></os></activation>
      <properties><native.os>darwin</native.os></properties>
    </profile>
    <profile>
      <id>aarch64</id>
      <activation><os><arch>aarch64</arch></os></activation>
      <properties><native.arch>aarch64</native.arch></properties>
    </profile>
  </profiles>

  <dependencies>
    <dependency>
      <groupId>org.jetbrains.kotlin</groupId>
      <artifactId>kotlin-stdlib</artifactId>
      <version>${kotlin.version}</version>
    </dependency>
    <dependency>
      <groupId>org.jetbrains.kotlinx</groupId>
      <artifactId>kotlinx-coroutines-core-jvm</artifactId>
      <version>1.11.0</version>
    </dependency>
    <!-- Calls native code: the generated sources are made for it. -->
    <dependency>
      <groupId>net.java.dev.jna</groupId>
      <artifactId>jna</artifactId>
      <version>5.19.1</version>
    </dependency>
    <dependency>
      <groupId>org.junit.jupiter</groupId>
      <artifactId>junit-jupiter</artifactId>
      <version>6.1.3</version>
      <scope>test</scope>
    </dependency>
    <!-- Its ConcurrentMap suite tests DistkvMap. -->
    <dependency>
      <groupId>com.google.guava</groupId>
      <artifactId>guava-testlib</artifactId>
      <version>33.8.0-jre</version>
      <scope>test</scope>
    </dependency>
    <!-- For the runner of the conformance scripts: it reads them, and calls by name what they name. -->
    <dependency>
      <groupId>org.jetbrains.kotlinx</groupId>
      <artifactId>kotlinx-serialization-json-jvm</artifactId>
      <version>1.13.0</version>
      <scope>test</scope>
    </dependency>
    <dependency>
      <groupId>org.jetbrains.kotlin</groupId>
      <artifactId>kotlin-reflect</artifactId>
      <version>${kotlin.version}</version>
      <scope>test</scope>
    </dependency>
  </dependencies>

  <build>
    <directory>${dist}/kotlin/target</directory>
    <finalName>distkv</finalName>
    <resources>
      <!-- The native library, where JNA looks for it, such as linux-x86-64/libdistkv_uniffi.so -->
      <resource>
        <directory>${dist}/uniffi/lib</directory>
        <targetPath>${native.platform}</targetPath>
      </resource>
    </resources>
    <plugins>
      <plugin>
        <groupId>org.jetbrains.kotlin</groupId>
        <artifactId>kotlin-maven-plugin</artifactId>
        <version>${kotlin.version}</version>
        <configuration>
          <jvmTarget>17</jvmTarget>
        </configuration>
        <!-- These phases precede javac's, because the Java sources use the Kotlin classes. -->
        <executions>
          <execution>
            <id>compile</id>
            <phase>process-resources</phase>
            <goals>
              <goal>compile</goal>
            </goals>
            <configuration>
              <!-- Spring Boot 3 imposes Kotlin 1.9, which can read and run the output of 2.0. -->
              <languageVersion>2.0</languageVersion>
              <apiVersion>2.0</apiVersion>
              <args>
                <arg>-jvm-default=enable</arg>
                <arg>-Xsuppress-version-warnings</arg>
              </args>
              <sourceDirs>
                <sourceDir>src/main/kotlin</sourceDir>
                <sourceDir>${dist}/uniffi/io</sourceDir>
              </sourceDirs>
            </configuration>
          </execution>
          <execution>
            <id>test-compile</id>
            <phase>process-test-resources</phase>
            <goals>
              <goal>test-compile</goal>
            </goals>
            <configuration>
              <sourceDirs>
                <sourceDir>src/test/kotlin</sourceDir>
              </sourceDirs>
            </configuration>
          </execution>
        </executions>
      </plugin>
      <plugin>
        <artifactId>maven-compiler-plugin</artifactId>
        <version>3.16.0</version>
        <configuration>
          <release>17</release>
          <useModulePath>false</useModulePath>
          <compilerArgs>
            <!-- JNA's jar is an automatic module. -->
            <arg>-Xlint:all,-requires-automatic,-requires-transitive-automatic</arg>
            <arg>-Werror</arg>
          </compilerArgs>
        </configuration>
      </plugin>
      <plugin>
        <!-- `make test-kotlin` checks that Android 9 has everything that the code uses. -->
        <groupId>org.codehaus.mojo</groupId>
        <artifactId>animal-sniffer-maven-plugin</artifactId>
        <version>1.28</version>
        <configuration>
          <signature>
            <groupId>com.toasttab.android</groupId>
            <artifactId>gummy-bears-api-26</artifactId>
            <version>0.15.0</version>
          </signature>
          <annotations>
            <annotation>io.distkv.OptionalJdkApi</annotation>
          </annotations>
          <ignores>
            <!-- For reachabilityFence, which came with API level 28. -->
            <ignore>java.lang.ref.Reference</ignore>
            <!-- The generated code falls back to JNA's. -->
            <ignore>java.lang.ref.Cleaner*</ignore>
          </ignores>
        </configuration>
      </plugin>
      <plugin>
        <artifactId>maven-resources-plugin</artifactId>
        <version>3.5.0</version>
      </plugin>
      <plugin>
        <artifactId>maven-surefire-plugin</artifactId>
        <version>3.6.1</version>
        <configuration>
          <useModulePath>false</useModulePath>
          <systemPropertyVariables>
            <distkv.cli>${dist}/bin/distkv</distkv.cli>
          </systemPropertyVariables>
        </configuration>
      </plugin>
      <plugin>
        <artifactId>maven-jar-plugin</artifactId>
        <version>3.5.1</version>
      </plugin>
      <plugin>
        <!-- What the jar needs, beside it: java -cp 'dist/kotlin/lib/*' -->
        <artifactId>maven-dependency-plugin</artifactId>
        <version>3.11.0</version>
        <executions>
          <execution>
            <id>lib</id>
            <phase>package</phase>
            <goals>
              <goal>copy-dependencies</goal>
            </goals>
            <configuration>
              <includeScope>runtime</includeScope>
              <outputDirectory>${dist}/kotlin/lib</outputDirectory>
            </configuration>
          </execution>
          <execution>
            <id>test-lib</id>
            <phase>package</phase>
            <goals>
              <goal>copy-dependencies</goal>
            </goals>
            <configuration>
              <outputDirectory>${dist}/kotlin/test-lib</outputDirectory>
            </configuration>
          </execution>
        </executions>
      </plugin>
    </plugins>
  </build>
</project>
